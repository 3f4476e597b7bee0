package sidecar

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

func TestAFileThatForgetsAColumnOrABranchIsRefused(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("bonus: {stored: false}") + "  reward: {confirm: {bonus: payload.amount}}\n"
		r := adoptedRegions(t, create, text, cardRows, "CREATE TABLE cards (id int PRIMARY KEY, balance int)")
		east, renamed := r.east(), strings.Replace(text, "reward", "prize", 1)
		hold := r.step("reward", "1", 5).succeeds(east, "try")
		east.refuses(renamed, `open hold of branch "reward"`, "retired_branches")
		east.refuses(cardFile+"retired_branches: [reward]\n", "confirm.bonus", "stored: false")
		hold.succeeds(east, "confirm")
		east.refuses(renamed, `branch "reward" has postings`)
		east.exec("ALTER TABLE cards RENAME COLUMN balance TO funds")
		east.refuses(text, `no column "balance"`)
		east.refuses(strings.ReplaceAll(text, "balance", "funds"), "has a value for balance", "new SQL name under column")
	})
}

// traffic credits 1 to account 1 again and again. A call that fails is repeated, but none may be refused.
type traffic struct {
	*regions
	branch  atomic.Value
	commits chan error
	count   int
}

func (f *traffic) flow(ctx context.Context, stop *atomic.Bool) {
	defer close(f.commits)
	for !stop.Load() {
		var outcome client.State
		b, err := f.plan(f.branch.Load().(string), "1", `{"account":"1","amount":1}`)
		if err == nil {
			outcome, err = f.run(ctx, b)
		}
		if err == nil && !outcome.Committed() {
			err = errors.New(outcome.GetReason())
		}
		select {
		case f.commits <- err:
		case <-ctx.Done():
			return
		}
	}
}

// continues waits for a transaction that has begun after the call.
func (f *traffic) continues() {
	f.t.Helper()
	for range len(f.commits) + 2 {
		err, isFlowing := <-f.commits
		if err != nil || !isFlowing {
			f.t.Fatalf("the traffic has stopped: %v", err)
		}
		f.count++
	}
}

func (f *traffic) roll(text string) {
	f.t.Helper()
	for i, s := range f.both() {
		f.start(i, s.database, text)
		f.continues()
	}
}

func (f *traffic) migrate(statement string) {
	f.t.Helper()
	for _, s := range f.both() {
		ctx, stop := context.WithCancel(f.t.Context())
		var background sync.WaitGroup
		background.Go(func() { s.Run(ctx) })
		s.guard(true)
		s.exec(statement)
		s.guard(false)
		f.continues()
		stop()
		background.Wait()
	}
}

// It follows docs/sidecar-migrations.md.
func TestColumnsAndBranchesChangeUnderTraffic(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		f := &traffic{regions: adoptedRegions(t, create, cardFile, cardRows, "CREATE TABLE cards (id int PRIMARY KEY, balance int)"), commits: make(chan error, 1000)}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var stop atomic.Bool
		f.branch.Store("credit")
		go f.flow(ctx, &stop)
		hold := f.step("credit", "2", 5).succeeds(f.east(), "try")

		t.Log("add an empty column, a column with values, and a branch")
		f.migrate("ALTER TABLE cards ADD visits int NOT NULL DEFAULT 0")
		f.migrate("ALTER TABLE cards ADD active boolean NOT NULL DEFAULT TRUE")
		text := cardFileWith("visits: {}", "active: {type: boolean, adopt: true}") + "  earn: {require: {active: 'true'}, confirm: {balance: payload.amount, visits: '1'}}\n"
		f.roll(text)
		f.east().want("POST /adoption", "", 200, `"extended":2`)
		f.branch.Store("earn")
		f.continues()

		t.Log("remove the branch that the new one replaces")
		text = strings.Replace(text, "  credit: {confirm: {balance: payload.amount}}\n", "", 1) + "retired_branches: [credit]\n"
		f.roll(text)
		_, err := f.plan("credit", "1", `{"account":"1","amount":1}`)
		contains(t, err, "is retired")

		t.Log("rename a column")
		text = strings.Replace(text, "{min: 0}", "{min: 0, column: [balance, funds]}", 1)
		f.roll(text)
		f.migrate("ALTER TABLE cards RENAME COLUMN balance TO funds")

		t.Log("remove a column")
		f.roll(strings.NewReplacer("[balance, funds]", "funds", "visits: {}", "visits: {stored: false}").Replace(text))
		f.migrate("ALTER TABLE cards DROP COLUMN visits")

		hold.succeeds(f.east(), "confirm").succeeds(f.west(), "apply")
		stop.Store(true)
		for err := range f.commits {
			must(t, err)
			f.count++
		}
		f.have("SELECT funds FROM cards WHERE active ORDER BY id", fmt.Sprint(100+f.count, "; 105"))
		f.agree()
	})
}

func TestARemovalCanBeRolledBackAndALateCopyNeedsADefault(t *testing.T) {
	const table = "CREATE TABLE cards (id int PRIMARY KEY, balance int, seen datetime NOT NULL)"
	const rows = "INSERT INTO cards VALUES (1, 100, '2030-01-01 00:00:00')"
	r := startRegions(t, cardFile, newDatabase(t, testdb.SQLite, table, rows), newDatabase(t, testdb.SQLite, table, rows))
	r.adopt()
	r.deploy(strings.Replace(cardFile, "{min: 0}", "{min: 0, stored: false}", 1))
	r.commit("debit", "1", 1)
	r.deploy(cardFile)
	contains(t, r.east().findings(cardFileWith("seen: {type: timestamp, copy_only: true}")), `obstacle: column "seen" was listed after`)
}
