package place

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// creditsSite is a participant in one region, with the replicated account ann.
type creditsSite struct {
	*branch.Participant
	url string
}

func (s creditsSite) post(ctx context.Context, path string, body []byte) ([]byte, error) {
	return protocol.Client{HTTP: http.DefaultClient, Endpoint: s.url}.Do(ctx, http.MethodPost, path, body)
}

func newCreditsSite(t *testing.T, isHome bool) creditsSite {
	type credits struct{ Amount int64 }
	ctx := t.Context()
	db, d, err := sqldb.Open(ctx, "sqlite:"+t.TempDir()+"/db")
	requireNoError(t, err)
	t.Cleanup(func() { requireNoError(t, db.Close()) })
	requireNoError(t, barrier.MigrateSchema(ctx, db, d.Dialect, ""))
	requireNoError(t, d.Migrate(ctx, db, "CREATE TABLE IF NOT EXISTS credits (id varchar(128) PRIMARY KEY, amount bigint)"))
	b, err := barrier.New(db, d.Dialect, barrier.Options{})
	requireNoError(t, err)
	p := branch.New(b, branch.Options{Timeout: time.Minute})
	t.Cleanup(p.Close)
	write := func(ctx context.Context, tx *sql.Tx, id string, c credits) error {
		_, err := tx.ExecContext(ctx, "REPLACE INTO credits VALUES (?, ?)", id, c.Amount)
		return err
	}
	accounts, err := replicated.New(ctx, p, replicated.Table[credits]{
		Name: "credits", ListQuery: "SELECT id FROM credits", Insert: write, Update: write,
		Read: func(ctx context.Context, tx *sql.Tx, id string) (c credits, err error) {
			err = tx.QueryRowContext(ctx, "SELECT amount FROM credits WHERE id = ?", id).Scan(&c.Amount)
			return c, err
		},
	})
	requireNoError(t, err)
	replicated.Handle(accounts, "spend", replicated.Branch[credits, credits]{
		Effect:  func(r credits) branch.Held { return branch.Held{Account: "ann", Amount: r.Amount, Debit: true} },
		Check:   func(credits, credits) error { return nil },
		Try:     func(c *credits, r credits) { c.Amount -= r.Amount },
		Confirm: func(*credits, credits) {},
		Cancel:  func(c *credits, r credits) { c.Amount += r.Amount },
	})
	server := httptest.NewServer(p.Handler())
	t.Cleanup(server.Close)
	s := creditsSite{p, server.URL}
	_, err = s.post(ctx, protocol.Homes, fmt.Appendf(nil, `[{"slot":%d,"epoch":101,"here":%t}]`, slot.Of("ann"), isHome))
	requireNoError(t, err)
	requireNoError(t, accounts.Open(ctx, "ann", credits{1000}))
	for progress := (history.Progress{More: true}); progress.More; {
		progress, err = history.Ask[history.Progress](ctx, s.post, history.DoEnable, nil)
		requireNoError(t, err)
	}
	return s
}

func TestACoordinatorRepairsWhatItsAdoptionHasBlocked(t *testing.T) {
	t.Parallel()
	ctx, n := t.Context(), slot.Of("ann")
	east, west := newCreditsSite(t, true), newCreditsSite(t, false)
	for _, op := range []string{"try", "confirm"} {
		call := &barrier.Call{TransType: "tcc", Gid: "old", BranchID: "01", Op: op,
			Fence: barrier.Fence{Slot: slot.Of("old"), Epoch: 101}, Account: barrier.Fence{Slot: n, Epoch: 101}}
		requireNoError(t, east.Call(ctx, "/spend/"+op, call, []byte(`{"Amount":150}`)))
	}
	_, err := east.Barrier().DB().ExecContext(ctx, "DELETE FROM "+east.Barrier().Table()) // No window of a catch-up has the posting now.
	requireNoError(t, err)
	_, err = east.post(ctx, protocol.Release+"?live=true", fmt.Appendf(nil, `[{"slot":%d,"epoch":200}]`, n))
	requireNoError(t, err)

	a, _ := arbitertest.Start(t)
	part := registry.Participant{Name: "credits", AccountField: "User", Compacts: true,
		Endpoints: map[string]string{"east": east.url, "west": west.url}, Can: &registry.Capabilities{Apply: true, Movable: true}}
	requireNoError(t, a.Init(ctx, []string{"east", "west"}, time.Now(), func(int) string { return "east" }))
	requireNoError(t, registry.Set(ctx, a, part))
	owners, err := a.Owners(ctx)
	requireNoError(t, err)
	moved := slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101}}
	requireNoError(t, a.Change(ctx, arbiter.Change{Slot: n, From: owners[n], To: moved}))
	p, err := New(ctx, Config{Self: "west", Arbiter: a})
	requireNoError(t, err)
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	t.Cleanup(running.Wait)
	await := func(what string, holds func() bool) {
		for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("gave up waiting for %s", what)
			}
		}
	}
	await("the participants", func() bool { return p.Registry().Table() != nil })

	requireNoError(t, p.Adopt(ctx, []engine.Move{{Slot: n, Owner: moved}}))
	await("the repair", func() bool {
		blocked, err := p.BlockedAccounts(ctx, &part)
		requireNoError(t, err)
		return len(blocked) == 0
	})
	var amount int64
	requireNoError(t, west.Barrier().DB().QueryRowContext(ctx, "SELECT amount FROM credits").Scan(&amount))
	if amount != 850 {
		t.Errorf("ann has %d, want 850", amount)
	}
}
