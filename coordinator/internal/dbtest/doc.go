// Package dbtest runs the built programs against PostgreSQL 18 with a standby, PgBouncer and MySQL 8.4. Run it with `make test-infra`.
package dbtest
