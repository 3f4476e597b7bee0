-- The Go SDK's barrier schema, version 1, plus lockstep_open_try. Every statement is idempotent.
SELECT pg_advisory_xact_lock(1282368363, -1);
CREATE SCHEMA IF NOT EXISTS dtm_barrier;
CREATE SEQUENCE IF NOT EXISTS dtm_barrier.barrier_seq;
CREATE TABLE IF NOT EXISTS dtm_barrier.barrier (
  id bigint NOT NULL DEFAULT nextval('dtm_barrier.barrier_seq') PRIMARY KEY,
  trans_type varchar(45) DEFAULT '',
  gid varchar(128) DEFAULT '',
  branch_id varchar(128) DEFAULT '',
  op varchar(45) DEFAULT '',
  barrier_id varchar(45) DEFAULT '',
  reason varchar(45) DEFAULT '',
  create_time timestamp(0) with time zone DEFAULT now(),
  update_time timestamp(0) with time zone DEFAULT NULL,
  CONSTRAINT uniq_barrier UNIQUE (gid, branch_id, op, barrier_id));
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_fence (
  slot int PRIMARY KEY CHECK (slot BETWEEN 0 AND 1023),
  epoch bigint NOT NULL DEFAULT 1 CHECK (epoch >= 1),
  floor_ms bigint NOT NULL DEFAULT 0,
  copied boolean NOT NULL DEFAULT false);
INSERT INTO dtm_barrier.lockstep_fence (slot) SELECT generate_series(0, 1023) ON CONFLICT DO NOTHING;
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_touched (
  slot int NOT NULL,
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  durability varchar(8) NOT NULL DEFAULT '',
  PRIMARY KEY (gid, branch_id, slot));
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_open_try (
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  name varchar(128) NOT NULL,
  payload bytea NOT NULL,
  PRIMARY KEY (gid, branch_id));
-- Required only with a routing data source.
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_routed_try (
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  data_name varchar(64) NOT NULL,
  PRIMARY KEY (gid, branch_id));
CREATE TABLE IF NOT EXISTS dtm_barrier.lockstep_format (name varchar(64) PRIMARY KEY, version int NOT NULL);
INSERT INTO dtm_barrier.lockstep_format (name, version) VALUES ('barrier', 1), ('open-tries', 1) ON CONFLICT DO NOTHING;
