// Package dbtest runs the built programs against database servers that fail.
//
// `make test` runs the tests that need only the installed PostgreSQL and MariaDB. `make test-infra` adds PostgreSQL 18 with a
// standby, PgBouncer and MySQL 8.4.
package dbtest
