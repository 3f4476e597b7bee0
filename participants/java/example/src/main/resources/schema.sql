CREATE TABLE IF NOT EXISTS account (
  id varchar(64) PRIMARY KEY,
  available bigint NOT NULL CHECK (available >= 0),
  held bigint NOT NULL DEFAULT 0 CHECK (held >= 0),
  paid_out bigint NOT NULL DEFAULT 0);
