package settlement

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wallet is a real replicated participant in one region. Its account "ann" has opened with 1,000, and paid 100 and then 101 times 1.
type wallet struct {
	db  *sql.DB
	p   *branch.Participant
	url string
}

type funds struct{ Free int64 }

func newWallet(t *testing.T, home bool) wallet {
	db, dialect, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "db"))
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.MigrateSchema(t.Context(), db, dialect.Dialect, ""))
	must(t, dialect.Migrate(t.Context(), db, "CREATE TABLE funds (id text PRIMARY KEY, free bigint)"))
	b, err := barrier.New(db, dialect.Dialect, barrier.Options{})
	must(t, err)
	p := branch.New(b, branch.Options{})
	t.Cleanup(p.Close)
	write := func(ctx context.Context, tx *sql.Tx, id string, f funds) error {
		_, err := tx.ExecContext(ctx, "REPLACE INTO funds VALUES (?, ?)", id, f.Free)
		return err
	}
	accounts, err := replicated.New(t.Context(), p, replicated.Table[funds]{Name: "wallet", ListQuery: "SELECT id FROM funds", Insert: write, Update: write,
		Read: func(ctx context.Context, tx *sql.Tx, id string) (f funds, err error) {
			err = tx.QueryRowContext(ctx, "SELECT free FROM funds WHERE id = ?", id).Scan(&f.Free)
			return f, err
		}})
	must(t, err)
	replicated.Handle(accounts, "pay", replicated.Branch[funds, branch.Held]{
		Effect: func(h branch.Held) branch.Held { return h }, Check: func(funds, branch.Held) error { return nil },
		Try: func(f *funds, h branch.Held) { f.Free -= h.Amount }, Confirm: func(*funds, branch.Held) {}, Cancel: func(f *funds, h branch.Held) { f.Free += h.Amount },
	})
	server := httptest.NewServer(p.Handler())
	t.Cleanup(server.Close)
	homes := []map[string]any{{"slot": slot.Of("ann"), "epoch": 101, "here": home}}
	must(t, protocol.Client{HTTP: server.Client(), Endpoint: server.URL}.Post(t.Context(), protocol.Homes, homes, nil))
	must(t, accounts.Open(t.Context(), "ann", funds{1000}))
	for n := range 102 {
		call := &barrier.Call{TransType: "tcc", Gid: fmt.Sprint("g", n), BranchID: "1", Op: "apply", Account: barrier.Fence{Slot: slot.Of("ann"), Epoch: 1}}
		must(t, p.Call(t.Context(), "/pay/apply", call, payment(n).Branches[0].Payload))
	}
	return wallet{db, p, server.URL}
}

func payment(n int) *txn.State {
	amount := 1
	if n == 0 {
		amount = 100
	}
	return &txn.State{Gid: txn.Gid(fmt.Sprint("g", n)), Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Digest: "d", Branches: []txn.Branch{{
		ID: "1", Account: "ann", Try: "lockstep://wallet/pay/try", Confirm: "lockstep://wallet/pay/confirm", Two: txn.OpState{Status: txn.OpDone},
		Payload: fmt.Appendf(nil, `{"account":"ann","amount":%d,"debit":true}`, amount),
	}}}
}

type wallets map[string]wallet

func (all wallets) lose(t *testing.T, gid string) {
	for _, w := range all {
		for _, table := range []string{"lockstep_entry", w.p.Barrier().Table()} {
			_, err := w.db.ExecContext(t.Context(), "DELETE FROM "+table+" WHERE gid = ?", gid)
			must(t, err)
		}
	}
}

func (all wallets) want(t *testing.T, when string, want int64) {
	t.Helper()
	for region, w := range all {
		var free, entries int64
		must(t, w.db.QueryRowContext(t.Context(), "SELECT free, (SELECT count(*) FROM lockstep_entry WHERE gid = 'g0') FROM funds").Scan(&free, &entries))
		if free != want || entries != 1 {
			t.Fatalf("%s: %s has %d and %d entries of the payment, want %d and 1", when, region, free, entries, want)
		}
	}
}

func withWallets(t *testing.T) (*Settler, wallets) {
	all := wallets{"east": newWallet(t, true), "west": newWallet(t, false)}
	invoker := invoke.New(invoke.Config{})
	t.Cleanup(invoker.Close)
	s := &Settler{Owners: &slot.Map{}, Regions: []string{"east", "west"}, HTTP: &http.Client{}, Invoker: invoker,
		Table: registry.NewTable([]registry.Participant{{Name: "wallet", Endpoints: map[string]string{"east": all["east"].url, "west": all["west"].url},
			Can: &registry.Capabilities{Tries: true, Apply: true, Hold: true}}}),
		Do: func(context.Context, engine.Request) (engine.Reply, error) {
			return engine.Reply{State: *payment(0)}, nil
		}}
	for n := range s.Owners {
		s.Owners[n] = slot.Owner{Region: "east", Epoch: 101}
	}
	return s, all
}

// The tests of package replicated do the same for drift repairs.
func TestNoSenderRepeatsADebitWhoseRowsAreLost(t *testing.T) {
	t.Parallel()
	s, all := withWallets(t)
	ctx, tx := t.Context(), payment(0)
	inEachRegion := func(calls func(region string) []*engine.Call) (err error) {
		for _, region := range s.Regions {
			for _, c := range calls(region) {
				err = errors.Join(err, s.runner().Call(ctx, c))
			}
		}
		return err
	}
	applierOf := func(region string) *applier.Applier {
		return applier.New(applier.Config{Self: region, Table: func() *registry.Table { return s.Table }, Owners: func() *slot.Map { return s.Owners }})
	}
	for name, send := range map[string]func() error{
		"a settlement":         func() error { _, err := s.Settle(ctx, tx.Gid, nil, false); return err },
		"a settlement by hand": func() error { _, err := s.PostReplicated(ctx, tx.Gid, nil); return err },
		"a replay": func() error {
			return s.Complete(ctx, tx, &txn.Spec{Branches: tx.Branches, Labels: map[string]string{txn.ReplayLabel: "true"}})
		},
		"a failed region's record": func() error { return s.PostEverywhere(ctx, tx, s.Regions) },
		"a takeover's backlog": func() error {
			return inEachRegion(func(region string) []*engine.Call {
				calls, err := applierOf(region).Owed(&record.Tx{State: *tx}, slot.Of("g0"))
				must(t, err)
				return calls
			})
		},
		"a takeover's hold and apply": func() error {
			return inEachRegion(func(region string) []*engine.Call {
				a, open := applierOf(region), &record.Tx{State: *tx}
				applies, _ := a.Posts(open, slot.Of("g0"), region)
				return append(a.Holds(open, slot.Of("g0"), func(int) bool { return true }), applies...)
			})
		},
		"a database's recovery": func() error {
			return inEachRegion(func(region string) []*engine.Call {
				r, _ := posting.Replica(s.Table, tx, &tx.Branches[0], slot.Of("g0"), region)
				return posting.Decide(r, posting.Evidence{}, posting.Recover).Calls
			})
		},
	} {
		all.lose(t, "g0")
		if err := send(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		all.want(t, name, 799)
	}
}

func TestASettlementListsABranchThatNothingProves(t *testing.T) {
	t.Parallel()
	s, all := withWallets(t)
	var listed []string
	s.List = func(_ context.Context, stop *posting.Stop) error {
		listed = append(listed, stop.Error())
		return nil
	}
	all.lose(t, "g0")
	all.lose(t, "g1")
	if _, err := s.Settle(t.Context(), "g0", nil, false); posting.ReasonOf(err) != posting.Unproven || len(listed) != 1 || !strings.Contains(listed[0], "debit ann by 100") {
		t.Fatalf("listed %q; error: %v", listed, err)
	}
	all.want(t, "after the stop", 799)
	must(t, s.PostEverywhere(t.Context(), payment(1), s.Regions))
	_, err := s.Settle(t.Context(), "g0", nil, false)
	must(t, err)
	all.want(t, "after the other entry was restored", 799)
}
