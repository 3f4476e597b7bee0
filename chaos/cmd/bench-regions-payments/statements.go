package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// statement is a row of pg_stat_statements.
type statement struct {
	database, text      string
	topLevel            bool
	calls, milliseconds float64
}

// statements are sorted by total time, largest first.
type statements []statement

func resetStatements(ctx context.Context, server *proc.Server) error {
	return server.Exec(ctx, "SELECT pg_stat_statements_reset()")
}

// readStatements leaves out the default database, which only the benchmark uses.
func readStatements(ctx context.Context, server *proc.Server) (all statements, _ error) {
	var s statement
	err := bench.Query(ctx, server.URL, `SELECT datname, query, toplevel, calls, total_exec_time FROM pg_stat_statements JOIN pg_database d ON d.oid = dbid
		WHERE datname <> current_database() ORDER BY total_exec_time DESC`,
		[]any{&s.database, &s.text, &s.topLevel, &s.calls, &s.milliseconds}, func() { all = append(all, s) })
	if err != nil {
		return nil, err
	}
	var evictions int
	if err = bench.Query(ctx, server.URL, "SELECT dealloc FROM pg_stat_statements_info", []any{&evictions}, nil); err == nil && evictions > 0 {
		err = fmt.Errorf("pg_stat_statements evicted entries %d times, so its counts are too low; use a shorter --duration", evictions)
	}
	return all, err
}

func (all statements) calls() (total, topLevel float64) {
	for _, s := range all {
		if total += s.calls; s.topLevel {
			topLevel += s.calls
		}
	}
	return total, topLevel
}

func (all statements) printCostliest(payments float64) {
	fmt.Printf("\n%8s %9s %10s %10s  %-19s statement (* runs inside a function)\n", "calls", "total ms", "calls/pay", "ms/pay", "database")
	for _, s := range all[:min(len(all), 25)] {
		text := strings.Join(strings.Fields(s.text), " ")
		if !s.topLevel {
			text = "* " + text
		}
		fmt.Printf("%8.0f %9.0f %10.3f %10.3f  %-19s %.200s\n", s.calls, s.milliseconds, s.calls/payments, s.milliseconds/payments, s.database, text)
	}
}
