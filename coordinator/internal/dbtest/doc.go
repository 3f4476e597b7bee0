// Package dbtest runs the built programs against database servers that fail.
//
// `make test-servers` runs the tests that need only the installed PostgreSQL and MariaDB. `make test-databases` commits
// transactions on PostgreSQL 18, PgBouncer, MySQL 8.4 and Redis Cluster. `make test-infra` adds their failovers and privileges.
package dbtest
