package workhealth

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// sqliteError matches the SQLite driver's errors without linking it.
type sqliteError interface {
	error
	Code() int
}

var (
	// These mean a full disk, an I/O error or a read-only server.
	postgresServerFaults = []string{"53100", "58030", "25006"}
	mysqlServerFaults    = []uint16{3, 1021, 1030, 1114, 1290, 1836}
	sqliteServerFaults   = []int{8, 10, 13}

	// ignoredStates are the prefixes of SQLSTATE that are no fault of the work: connections, which probes follow,
	// a transaction that has failed before, conflicts, cancels and shutdowns.
	ignoredStates = []string{"08", "25P", "40", "57", "70"}
	// statementLimit tells a server's time limit from a caller's cancel, which has the same SQLSTATE.
	statementLimit = regexp.MustCompile(`statement timeout|max_statement_time`)
)

// faultIn reports whether a database server has rejected the work. Viewers read the result, so it leaves out the messages that quote values.
func faultIn(err error) (Fault, bool) {
	if e, ok := errors.AsType[*sqlconn.PostgresError](err); ok {
		return serverFault(e.Code, e.Error(), strings.HasPrefix(e.Code, "22"), slices.Contains(postgresServerFaults, e.Code))
	}
	if e, ok := errors.AsType[*sqlconn.MySQLError](err); ok {
		const duplicateEntry, incorrectValue = 1062, 1366
		state := string(e.SQLState[:])
		quotes := strings.HasPrefix(state, "22") || e.Number == duplicateEntry || e.Number == incorrectValue
		return serverFault(state, e.Error(), quotes, slices.Contains(mysqlServerFaults, e.Number))
	}
	if e, ok := errors.AsType[sqliteError](err); ok && fmt.Sprintf("%T", e) == "*sqlite.Error" { // A service's own errors may have codes too.
		const interrupted = 9
		primary := e.Code() & 0xff
		return Fault{Cause: e.Error(), OfServer: slices.Contains(sqliteServerFaults, primary)}, primary != interrupted
	}
	return Fault{}, false
}

func serverFault(state, message string, quotesValues, ofServer bool) (Fault, bool) {
	if quotesValues {
		message = fmt.Sprintf("the server rejects a value (SQLSTATE %s); the log has its message", state)
	}
	isIgnored := slices.ContainsFunc(ignoredStates, func(prefix string) bool { return strings.HasPrefix(state, prefix) })
	return Fault{Cause: message, OfServer: ofServer}, !isIgnored || statementLimit.MatchString(message)
}
