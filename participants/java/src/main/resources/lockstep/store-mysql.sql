-- The table with which coordinators notice a restored or replaced database. Run this after schema-mysql.sql.
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_store (
  name varchar(64) PRIMARY KEY,
  commits bigint NOT NULL,
  written_ms bigint NOT NULL,
  detail text NOT NULL) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin;
INSERT IGNORE INTO dtm_barrier.lockstep_format (name, version) VALUES ('participant-store', 1);
