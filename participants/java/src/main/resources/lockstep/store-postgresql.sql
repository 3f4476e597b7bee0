-- The table with which coordinators notice a restored or replaced database. Run this after schema-postgresql.sql.
SELECT pg_advisory_xact_lock(1282368363, -1);
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_store (
  name varchar(64) PRIMARY KEY,
  commits bigint NOT NULL,
  written_ms bigint NOT NULL,
  detail text NOT NULL);
INSERT INTO dtm_barrier.lockstep_format (name, version) VALUES ('participant-store', 1) ON CONFLICT DO NOTHING;
