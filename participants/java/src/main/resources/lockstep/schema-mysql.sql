-- The Go SDK's barrier schema, version 1, plus lockstep_open_try. Every statement is idempotent.
CREATE DATABASE IF NOT EXISTS dtm_barrier DEFAULT CHARACTER SET utf8mb4;
CREATE TABLE IF NOT EXISTS dtm_barrier.barrier (
  id bigint PRIMARY KEY AUTO_INCREMENT,
  trans_type varchar(45) NOT NULL DEFAULT '',
  gid varchar(128) NOT NULL DEFAULT '',
  branch_id varchar(128) NOT NULL DEFAULT '',
  op varchar(45) NOT NULL DEFAULT '',
  barrier_id varchar(45) NOT NULL DEFAULT '',
  reason varchar(45) NOT NULL DEFAULT '',
  create_time datetime DEFAULT now(),
  update_time datetime DEFAULT now(),
  KEY (create_time),
  KEY (update_time),
  UNIQUE KEY (gid, branch_id, op, barrier_id)) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin;
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_fence (
  slot int PRIMARY KEY CHECK (slot BETWEEN 0 AND 1023),
  epoch bigint NOT NULL DEFAULT 1 CHECK (epoch >= 1),
  floor_ms bigint NOT NULL DEFAULT 0,
  copied boolean NOT NULL DEFAULT false) ENGINE = InnoDB;
INSERT IGNORE INTO dtm_barrier.lockstep_fence (slot)
  WITH RECURSIVE digit (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM digit WHERE n < 31)
  SELECT 32 * a.n + b.n FROM digit a, digit b ORDER BY 1;
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_touched (
  slot int NOT NULL,
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  durability varchar(8) NOT NULL DEFAULT '',
  PRIMARY KEY (gid, branch_id, slot),
  KEY (slot)) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin;
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_open_try (
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  name varchar(128) NOT NULL,
  payload mediumblob NOT NULL,
  PRIMARY KEY (gid, branch_id)) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin;
-- Required only with a routing data source.
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_routed_try (
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  data_name varchar(64) NOT NULL,
  PRIMARY KEY (gid, branch_id)) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin;
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_format (name varchar(64) PRIMARY KEY, version int NOT NULL);
INSERT IGNORE INTO dtm_barrier.lockstep_format (name, version) VALUES ('barrier', 1), ('open-tries', 1);
