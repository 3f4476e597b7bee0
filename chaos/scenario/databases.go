package scenario

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/scratchdb"
)

// Server is a kind of database server that a scenario's wallets are on.
type Server string

// The servers. OnSQLite has none: a file for each region.
const (
	OnSQLite     Server = ""
	OnPostgreSQL Server = "PostgreSQL"
	OnMariaDB    Server = "MariaDB"
)

// wallets is the address of the server that the scenario's wallets are on: the scenario's own kind, or else what the run
// says of those without one; "" for files.
func (r *running) wallets() string {
	if r.own != nil {
		return r.own.URL
	}
	switch r.s.Wallets {
	case OnPostgreSQL:
		return r.o.Journal
	case OnMariaDB:
		return r.o.MySQL
	case OnSQLite:
	}
	return r.o.DB
}

// lacks is why the scenario is skipped, or nothing.
func (r *running) lacks() string {
	switch {
	case r.s.isCareless && r.o.Participant == nil:
		return "it tests your own participant: pass --topology"
	case r.o.Production != nil: // It starts its own servers.
	case r.o.Participant != nil && (r.s.Drift || r.s.Own != OnSQLite || r.s.Files || len(r.s.Volumes) > 0):
		return "it alters or cuts off tables of our wallets, and another participant runs"
	case r.o.Participant != nil && r.s.AtRisk:
		return "what went past a limit is read from tables of our wallets, and another participant runs"
	case r.o.Participant != nil && r.o.Participant.Replicated == nil && r.s.retries != nil:
		return "it compares replicas, and the topology has no participant.replicated"
	case r.s.Previous && !there(r.o.Previous, "lockstep"):
		return "it runs the version before beside this one, and there is none: --previous DIR (deploy/dev/previous.sh DIR builds it, where the clone has it)"
	case r.s.Files && r.wallets() != "":
		return "it erases the files that the wallets are in, and they are on a server"
	case r.s.Pair && r.o.Journal == "":
		return "two coordinators share a journal on PostgreSQL: set LOCKSTEP_TEST_POSTGRES_URL"
	case r.s.Own != OnSQLite && r.o.Devctl == "":
		return "it needs a database server of its own: set LOCKSTEP_TEST_DEVCTL, or run it by bin/devctl run --"
	case r.s.Wallets == OnPostgreSQL && r.o.Journal == "":
		return "its wallets are on PostgreSQL: set LOCKSTEP_TEST_POSTGRES_URL"
	case r.s.Wallets == OnMariaDB && r.o.MySQL == "":
		return "its wallets are on MariaDB: set LOCKSTEP_TEST_MYSQL_URL"
	}
	if f, ok := r.s.Fault.(interface{ Needs() error }); ok {
		if err := f.Needs(); err != nil {
			return err.Error()
		}
	}
	return ""
}

// there says that a program is in a directory.
func there(dir, program string) bool {
	if dir == "" {
		return false
	}
	i, err := os.Stat(filepath.Join(dir, program))
	return err == nil && i.Mode().IsRegular()
}

// volumes are the parts that get a volume: of the scenario's sets the one that the seed says, without wallets that are on a
// server.
func (r *running) volumes() []string {
	if len(r.s.Volumes) == 0 {
		return nil
	}
	if r.o.Schedule != nil {
		return r.o.Schedule.Volumes
	}
	all := slices.DeleteFunc(slices.Clone(r.s.Volumes), func(set []string) bool {
		return r.wallets() != "" && slices.Contains(set, proc.Wallet)
	})
	return all[int(r.o.Seed%uint64(len(all)))]
}

// server starts a server of the scenario's own, where it wants one, and gives what ends it.
func (r *running) server(ctx context.Context) (end func() error, err error) {
	if r.s.Own == OnSQLite {
		return func() error { return nil }, nil
	}
	r.own, err = proc.OpenServer(ctx, r.o.Devctl, map[Server]string{OnPostgreSQL: "postgres", OnMariaDB: "mariadb"}[r.s.Own], r.s.Skew)
	if r.own == nil {
		return func() error { return nil }, err
	}
	return r.own.Close, err
}

// databases makes what the scenario needs on database servers, and gives what removes it.
func (r *running) databases(ctx context.Context, cfg *proc.Config) (drop func() error, err error) {
	var undo []func() error
	drop = func() (err error) {
		for _, f := range undo {
			err = errors.Join(err, f())
		}
		return err
	}
	if cfg.Production != nil {
		return drop, nil
	}
	one := func(into, barrier *string, base, name string) {
		if err != nil || base == "" {
			return
		}
		var f func() error
		if *into, f, err = Database(ctx, base, name, barrier); f != nil {
			undo = append(undo, f)
		}
	}
	if r.s.Pair {
		one(&cfg.Journal, nil, r.o.Journal, "journal")
	}
	if r.s.SecondPair {
		one(&cfg.SecondJournal, nil, r.o.Journal, "journal")
	}
	if r.s.Spread {
		two := func(name string) []string {
			addresses := make([]string, 2)
			one(&addresses[0], nil, r.wallets(), name)
			one(&addresses[1], nil, r.wallets(), name)
			return addresses
		}
		cfg.Spread = &proc.Spread{Journals: [2][]string{two("journal"), two("journal")}, Wallets: [2][]string{two("east"), two("west")}}
	} else {
		one(&cfg.Wallets[0], &cfg.Barriers[0], r.wallets(), "east")
		one(&cfg.Wallets[1], &cfg.Barriers[1], r.wallets(), "west")
	}
	if p := cfg.Participant; p != nil && r.s.retries == nil {
		cfg.Others = make([][2]proc.Database, len(p.Others))
		for i := range cfg.Others {
			for region := range cfg.Others[i] {
				db := &cfg.Others[i][region]
				one(&db.Address, &db.Barrier, r.wallets(), "other")
			}
		}
	}
	if err != nil {
		return drop, errors.Join(err, drop())
	}
	return drop, nil
}

// Database makes a database of its own on a server. On MySQL and MariaDB, where a barrier's schema is the whole server's,
// it names one for this database alone: epochs that one region has raised would make the other's calls stale, and those of
// whoever uses the server next.
func Database(ctx context.Context, base, name string, barrier *string) (address string, drop func() error, err error) {
	db, err := scratchdb.Create(ctx, base, "chaos_"+name)
	if err != nil {
		return "", nil, err
	}
	if barrier != nil && db.Barrier != "" {
		*barrier = db.Barrier
	}
	return db.Address, func() error { return db.Drop(context.WithoutCancel(ctx)) }, nil
}
