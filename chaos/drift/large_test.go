package drift

import (
	"bytes"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// TestLargePayloadsAreCompared: what 500 of them come to is more than a participant reads at once.
func TestLargePayloadsAreCompared(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	w.padding = bytes.Repeat([]byte(" "), 3<<10)
	w.payMore(250)
	if found := w.look(); len(found) != 0 {
		t.Fatalf("before anything was planted: %s", text(found))
	}
	before, at := w.whole(), w.committed[101]
	w.moveByHand(at, "rows and counters") // which nothing but the payload tells
	found := w.look()
	if len(found) != 1 || found[0].Class != reconcile.WrongAccount || found[0].Gid != at.Gid {
		t.Fatalf("%s", text(found))
	}
	w.apply(found)
	if again := w.look(); len(again) != 0 || w.whole() != before {
		t.Errorf("after the repair: %s", text(again))
	}
}

// TestWholeBooksAreReadBesidePayments: on SQLite, where one connection writes. What takes the longer the larger a book is must not have it.
func TestWholeBooksAreReadBesidePayments(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	tx, err := w.db.BeginTx(t.Context(), nil) // a payment
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	client := &http.Client{Timeout: 5 * time.Second}
	for _, what := range []string{"check", "unposted", "unheld"} {
		resp, err := client.Get(w.url + "/lockstep/" + what)
		if err != nil {
			t.Fatalf("%s waits for a payment: %v", what, err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", what, resp.Status)
		}
	}
}
