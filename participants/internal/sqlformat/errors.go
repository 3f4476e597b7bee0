package sqlformat

import (
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

const (
	pgInvalidText           = "22P02"
	pgReadOnlyTransaction   = "25006"
	pgSerializationFailure  = "40001"
	pgInsufficientPrivilege = "42501"
	pgUndefinedTable        = "42P01"
	pgLockNotAvailable      = "55P03"
	pgRaisedException       = "P0001"

	mysqlDatabaseDenied      = 1044
	mysqlUnknownDatabase     = 1049
	mysqlUnknownColumn       = 1054
	mysqlTableDenied         = 1142
	mysqlColumnDenied        = 1143
	mysqlNeedsSuper          = 1419
	mysqlSeveralRows         = 1242
	mysqlSignalled           = 1644
	mysqlNoSuchTable         = 1146
	mysqlLockWaitTimeout     = 1205
	mysqlReadOnlyServer      = 1290
	mysqlDataTruncated       = 1265
	mysqlNoDefault           = 1364
	mysqlIncorrectValue      = 1366
	mysqlReadOnlyTransaction = 1792
	mysqlCheckViolated       = 3819

	sqliteBusy       = 5
	sqliteLocked     = 6
	sqliteReadOnly   = 8
	sqliteConstraint = 19
)

// IsMissingTable reports whether a statement failed because its table or schema does not exist.
func IsMissingTable(err error) bool {
	return isPostgres(err, pgUndefinedTable) || isMySQL(err, mysqlNoSuchTable, mysqlUnknownDatabase) ||
		err != nil && strings.Contains(err.Error(), "no such table") // SQLite has no error code for this
}

// IsDenied reports whether a statement failed because the user lacks a privilege or the database is read-only.
func IsDenied(err error) bool {
	return isPostgres(err, pgInsufficientPrivilege, pgReadOnlyTransaction) ||
		isMySQL(err, mysqlDatabaseDenied, mysqlTableDenied, mysqlReadOnlyServer, mysqlReadOnlyTransaction) ||
		sqliteCode(err) == sqliteReadOnly
}

// LacksPrivilege is IsDenied without the read-only database. It includes the privileges of single columns.
func LacksPrivilege(err error) bool {
	return isPostgres(err, pgInsufficientPrivilege) || isMySQL(err, mysqlDatabaseDenied, mysqlTableDenied, mysqlColumnDenied)
}

// IsRaised reports whether a trigger has failed a statement on purpose. On MySQL, a subquery with two rows serves that purpose too.
func IsRaised(err error) bool {
	return isPostgres(err, pgRaisedException) || isMySQL(err, mysqlSignalled, mysqlSeveralRows)
}

// IsUnknownMySQLColumn reports whether a statement names a column that does not exist.
func IsUnknownMySQLColumn(err error) bool { return isMySQL(err, mysqlUnknownColumn) }

// NeedsTrustedCreators reports whether MySQL has refused a trigger because its binary log is on, and the user lacks SUPER.
func NeedsTrustedCreators(err error) bool { return isMySQL(err, mysqlNeedsSuper) }

// IsRejectedValue reports whether a statement failed because of a value that a column's type or a constraint does not admit.
func IsRejectedValue(err error) bool {
	var state string
	if pg, ok := errors.AsType[postgresError](err); ok {
		state = pg.SQLState()
	} else if my, ok := errors.AsType[*sqlconn.MySQLError](err); ok {
		state = string(my.SQLState[:])
	} else {
		return sqliteCode(err) == sqliteConstraint
	}
	const dataException, constraintViolation = "22", "23"
	const indexEntryTooLarge = "54000"
	return state == indexEntryTooLarge || strings.HasPrefix(state, dataException) || strings.HasPrefix(state, constraintViolation) || isMySQL(err, mysqlDataTruncated, mysqlNoDefault, mysqlIncorrectValue, mysqlCheckViolated)
}

// IsLockTimeout reports whether a statement gave up waiting for a lock.
func IsLockTimeout(err error) bool {
	return isPostgres(err, pgLockNotAvailable) || isMySQL(err, mysqlLockWaitTimeout)
}

// IsSQLiteBusy reports whether SQLite has found its database or a table locked. isSQLite is false for any other driver's error.
func IsSQLiteBusy(err error) (isBusy, isSQLite bool) {
	code := sqliteCode(err)
	return code == sqliteBusy || code == sqliteLocked, code != 0
}

// IsInvalidText reports whether PostgreSQL could not convert a text to another type.
func IsInvalidText(err error) bool { return isPostgres(err, pgInvalidText) }

func isSerializationFailure(err error) bool { return isPostgres(err, pgSerializationFailure) }

// postgresError matches by method because callers may open their database with pgx or lib/pq.
type postgresError interface {
	error
	SQLState() string
}

// PostgresMessage returns the server's text in an error of PostgreSQL, without the context that callers have added.
func PostgresMessage(err error) (message string, isPostgres bool) {
	if pg, ok := errors.AsType[postgresError](err); ok {
		return pg.Error(), true
	}
	return "", false
}

func isPostgres(err error, states ...string) bool {
	pg, ok := errors.AsType[postgresError](err)
	return ok && slices.Contains(states, pg.SQLState())
}

func isMySQL(err error, numbers ...uint16) bool {
	var my *sqlconn.MySQLError
	return errors.As(err, &my) && slices.Contains(numbers, my.Number)
}
