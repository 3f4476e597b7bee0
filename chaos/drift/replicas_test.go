package drift

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestOpeningsAndStatesConverge(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		east, west, ctx := p.east, p.west, t.Context()
		for id, opening := range map[string]struct {
			currency string
			deposit  int64
		}{"same": {"CNY", 1000}, "more": {"CNY", 9000}, "none": {"CNY", 0}, "dollars": {"USD", 1000}} {
			east.must(east.book.OpenWallet(ctx, east.db, id, "CNY", 1000))
			west.must(west.book.OpenWallet(ctx, west.db, id, opening.currency, opening.deposit))
		}
		for _, w := range []*world{east, west} {
			w.must(w.book.OpenWallet(ctx, w.db, "in-use", "CNY", 0))
		}
		east.live["credit"] = true
		east.call("wallet/receive", "try", "credit", "01", "in-use", 5)
		west.must(west.book.SetState(ctx, west.db, "in-use", ledger.Closed))
		west.must(west.book.OpenWalletIn(ctx, west.db, ledger.Account{ID: "split", Currency: "CNY", Mode: ledger.Split, Shards: 3}, 7))
		east.must(east.book.OpenWalletIn(ctx, east.db, ledger.Account{ID: "closed", Currency: "CNY", MaxDebit: 9}, 0))
		east.must(east.book.SetState(ctx, east.db, "closed", ledger.Closed))
		west.must(west.book.SetState(ctx, west.db, "same", ledger.Frozen))
		east.must(east.book.SetState(ctx, east.db, "same", ledger.Open))
		p.exchange()
		p.wantAccount("same", 1000, ledger.Frozen)
		p.wantAccount("split", 7, ledger.Open)
		p.wantAccount("closed", 0, ledger.Closed)
		p.wantAccount("in-use", 0, ledger.Open)
		p.wantRepaired(allPayments)
		for _, id := range []string{"more", "none", "dollars"} {
			p.wantAccount(id, 1000, ledger.Open)
		}
	})
}

func TestAccountsFromBeforeDefinitionsAreRepairedFromTheirHome(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		p.east.must(p.east.book.OpenWallet(t.Context(), p.east.db, "only-home", "CNY", 3))
		for w, balance := range map[*world]int64{p.east: 1000, p.west: 9000} {
			w.must(w.book.OpenWallet(t.Context(), w.db, "old", "CNY", balance))
			w.exec("DROP TABLE ledger_definition")
			w.exec("DROP TABLE ledger_format")
			w.must(ledger.Migrate(t.Context(), w.db, w.d.Dialect, ledger.Options{}))
		}
		p.west.exec("UPDATE ledger_account SET currency = 'USD' WHERE id = 'ann'")
		p.west.exec("DELETE FROM ledger_account WHERE id = 'bob'")
		p.east.exec("DELETE FROM ledger_account WHERE id = 'cid'")
		p.wantRepaired(allPayments)
		p.wantAccount("old", 1000, ledger.Open)
		p.wantAccount("only-home", 3, ledger.Open)
	})
}

func TestAnOldPostingThatAReplicaLostWithoutATraceIsCopied(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		p.exchange()
		p.east.call("wallet/receive", "try", "forgotten", "01", "ann", 5)
		p.east.call("wallet/receive", "confirm", "forgotten", "01", "ann", 5)
		want, err := p.east.book.Balance(t.Context(), p.east.db, "ann")
		p.east.must(err)
		p.east.live["forgotten"] = true
		if first, _ := p.repair(noPayments); len(first) > 0 {
			t.Fatalf("lag is reported as drift: %s", text(first))
		}
		delete(p.east.live, "forgotten")
		p.wantRepaired(noPayments)
		p.wantAccount("ann", want.Total(), ledger.Open)
	})
}

func TestARefusedAdoptionIsCompletedWithItsHolds(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		east, west, n := p.east, p.west, slot.Of("ann")
		east.must(east.book.OpenWallet(t.Context(), east.db, "{ann}undelivered", "CNY", 50))
		want, err := east.book.Balance(t.Context(), east.db, "ann")
		east.must(err)
		west.exec("UPDATE ledger_account SET credits_posted = debits_posted WHERE id = 'ann'")
		east.request("POST", "release", text([]barrier.Home{{Slot: n, Epoch: 200}}))
		west.request("POST", fmt.Sprintf("adopt?slot=%d&epoch=202", n), east.request("GET", fmt.Sprintf("released?slot=%d&epoch=200", n), ""))
		east.rec.Owners[n] = slot.Owner{Region: "west", Epoch: 202, Status: slot.Active}
		try := func(account string, want int) {
			t.Helper()
			east.live["{ann}"+account] = true
			if status, answer := west.tell("wallet/pay", "try", "{ann}"+account, "01", account, 50, 202); status != want {
				t.Fatalf("%s: %d %s", account, status, answer)
			}
		}
		try("{ann}undelivered", http.StatusOK)
		try("ann", http.StatusTooEarly)
		if list := west.request("GET", "unusable", ""); strings.Count(list, `"account"`) != 1 || !strings.Contains(list, "adoption was refused") {
			t.Fatal(list)
		}
		p.exchange()
		p.wantRepaired(allPayments)
		if got, err := west.book.Balance(t.Context(), west.db, "ann"); err != nil || got != want {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		try("ann", http.StatusOK)
	})
}

func TestSharedAndPinnedParticipantsAreComparedByTheirBarrierRows(t *testing.T) {
	t.Parallel()
	p := newReplicas(t, "sqlite")
	w, lost := p.east, p.east.committed[0]
	p.west.exec("DELETE FROM dtm_barrier_barrier") // It has none of the data.
	w.exec(fmt.Sprintf("DELETE FROM dtm_barrier_barrier WHERE gid = '%s' AND branch_id = '%s' AND op = 'confirm'", lost.Gid, lost.Branch))
	for _, placement := range []registry.Placement{registry.Shared, registry.Pinned} {
		for _, c := range []struct {
			sdk              bool
			excluded         []string
			findings, unread int
		}{{true, nil, 1, 0}, {false, nil, 0, 2}, {false, []string{"wallets"}, 0, 0}} {
			w.rec.Excluded = c.excluded
			w.rec.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Placement: placement,
				Endpoints: map[string]string{"east": w.url, "west": p.west.url}, Can: &registry.Capabilities{Tries: c.sdk}}})
			rep, err := w.rec.Detect(t.Context(), allPayments, begin+1_000_000)
			if err != nil || len(rep.Findings) != c.findings || len(rep.Unread) != c.unread || len(rep.Skipped) > 0 || len(rep.Partial)+c.unread == 0 {
				t.Fatalf("%s %+v: %s, %v", placement, c, text(rep), err)
			}
			if c.findings > 0 && (rep.Findings[0].Gid != lost.Gid || rep.Findings[0].Repair != "") {
				t.Fatal(text(rep))
			}
		}
	}
}

func TestABlockEndsWithItsBranch(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		w := p.west
		for account, end := range map[string]string{"ann": "apply", "bob": "cancel"} {
			n, tag := slot.Of(account), "{"+account+"}"
			w.request("POST", "blocks", text(map[string]any{"slot": n, "epoch": 202, "gid": tag + "lacking", "branch": "01", "hold": end == "cancel",
				"path": "/wallet/pay/apply", "payload": payload(account, 5), "cause": "a test"}))
			w.request("POST", fmt.Sprintf("adopt?forced=true&at_risk=allow&slot=%d&epoch=202", n), "")
			for _, step := range []struct {
				branch, op, gid string
				want            int
			}{{"pay", "try", "debit", 425}, {"receive", "try", "credit", 200}, {"pay", end, "lacking", 200}, {"pay", "try", "debit", 200}} {
				if status, answer := w.tell("wallet/"+step.branch, step.op, tag+step.gid, "01", account, 5, 202); status != step.want {
					t.Fatalf("%s %+v: %d %s", account, step, status, answer)
				}
			}
		}
	})
}

func TestTransfersAndBarrierTablesAreRepairedOnEveryDatabase(t *testing.T) {
	eachDatabase(t, func(t *testing.T, p replicas) {
		p.exchange()
		prefix := cmp.Or(p.east.schema, barrier.DefaultSchema) + "."
		if p.east.d.Dialect == barrier.SQLite {
			prefix = ""
		}
		p.east.exec("DELETE FROM "+prefix+"lockstep_fence WHERE slot = 7", "UPDATE "+prefix+"lockstep_fence SET risk = 'block' WHERE slot = 8",
			"DELETE FROM "+prefix+"lockstep_touched")
		p.west.exec("UPDATE ledger_transfer SET refunded = 1 WHERE debit = 'ann'", "DELETE FROM ledger_buffer")
		p.wantRepaired(noPayments)
	})
}

func TestAnOldPostingThatContradictsTheJournalIsNotCopied(t *testing.T) {
	t.Parallel()
	p := newReplicas(t, "sqlite")
	p.exchange()
	before := p.west.image()
	p.east.plant(seed.D05, p.east.aborted[0], rand.New(rand.NewPCG(1, 1)))
	p.east.plant(seed.D03, p.east.committed[1], rand.New(rand.NewPCG(1, 1)))
	_, left := p.repair(noPayments)
	if !slices.ContainsFunc(left, func(f reconcile.Finding) bool { return f.Class == reconcile.BothApplied && f.Region == "east" }) || !slices.Equal(before, p.west.image()) {
		t.Fatalf("the replica was changed, or the home was not reported: %s", text(left))
	}
}
