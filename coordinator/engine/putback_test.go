package engine_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// TestARetryPutsADecisionBackThatTheStoreHasLost (D14, D15): the journal has the decision, and the store has lost the record or has one
// that cannot be read. A retry drives it on under the number that it has; not where it has ended while the journal was asked.
func TestARetryPutsADecisionBackThatTheStoreHasLost(t *testing.T) {
	t.Parallel()
	const gid = txn.Gid("lost")
	branches := []txn.Branch{{ID: "01", Confirm: "http://p/confirm", Cancel: "http://p/cancel"}}
	decided := &record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, BegunAt: 1, UpdatedAt: 2, DecidedAt: 2, Branches: branches}, Decision: record.Head{Seq: 7}, DecisionEpoch: 1}
	if err := decided.Close(); err != nil {
		t.Fatal(err)
	}
	ended := &record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhaseCommitted}}
	for _, poisoned := range []bool{false, true} {
		for _, second := range []*record.Tx{decided, ended} {
			c := engine.NewCore("me", engine.Limits{}, nil)
			c.Hold(1, engine.Claim{Slot: slot.Of(string(gid)), Term: 1, Epoch: 1, Head: record.Head{Seq: 9}}, nil)
			if poisoned {
				c.Poison(gid)
			}
			done := c.ApplyForTest(1, engine.Request{Gid: gid, Event: txn.Retry{}, Want: engine.WantAccepted})
			for _, tx := range []*record.Tx{decided, second} {
				asked := c.Drain().Lookups
				if len(asked) != 1 {
					t.Fatalf("the journal was asked %d times", len(asked))
				}
				c.Found(2, asked[0], tx)
			}
			w := c.NextBatch()
			if second == ended {
				if _, err, ok := done(); !ok || err == nil || w != nil || c.Live() != 0 {
					t.Errorf("poisoned %v: what has ended is driven again: %v, %+v", poisoned, err, w)
				}
				continue
			}
			if w == nil || len(w.Batch.Puts) != 1 || len(c.Drain().Calls) != 0 {
				t.Fatalf("poisoned %v: it is not written before it is driven: %+v", poisoned, w)
			}
			stored, err := record.Decode(w.Batch.Puts[0].Value)
			if err != nil || stored.Decision.Seq != 7 || w.Batch.Guards[0].Head != nil {
				t.Errorf("poisoned %v: %+v, %v: the decision has its number already", poisoned, stored, err)
			}
			c.Written(3, w, engine.Durable, nil)
			if _, err, ok := done(); !ok || err != nil {
				t.Errorf("poisoned %v: answered %v, %v", poisoned, ok, err)
			}
			if calls := c.Drain().Calls; len(calls) != 1 || calls[0].Op != txn.OpConfirm {
				t.Errorf("poisoned %v: calls %+v", poisoned, calls)
			}
		}
	}
}

// TestARetryAsksTheOtherRegionsForTheEnd: a journal that was set back has the decision and not the finish, and its store no record. The
// transaction has ended; driven on, it would end a second time, under a number at which every other region stops the slot.
func TestARetryAsksTheOtherRegionsForTheEnd(t *testing.T) {
	t.Parallel()
	w := newWorld("east", "west")
	east, calls := w.places["east"], newDesk()
	where, unheard := "west", errors.New("region west does not answer")
	var err error
	east.ended = func() (string, error) { return where, err }
	gid := gidIn(0, 1)
	tx := &record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, BegunAt: 1, UpdatedAt: 2, DecidedAt: 2, Branches: pay().Branches}, Decision: record.Head{Seq: 7}, DecisionEpoch: 101}
	if err := tx.Close(); err != nil {
		t.Fatal(err)
	}
	row := engine.Row{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, BegunAt: 1, DecidedAt: 2, Closed: tx.Closed, Decision: tx.Decision, DecisionEpoch: 101}
	if err := east.journal.Append(t.Context(), []engine.Row{row}); err != nil {
		t.Fatal(err)
	}
	run, _ := east.join(t, calls)
	retry := func() error {
		_, err := run.Do(t.Context(), engine.Request{Gid: gid, Event: txn.Retry{}, Want: engine.WantAccepted})
		return err
	}
	if err := retry(); err == nil || !strings.Contains(err.Error(), "region west has its end") {
		t.Errorf("what has ended elsewhere: %v", err)
	}
	if where, err = "", unheard; !errors.Is(retry(), unheard) {
		t.Error("where nobody knows whether it has ended it was driven on")
	}
	if raw, err := east.store.Get(t.Context(), gid); raw != nil || err != nil || len(calls.calls) != 0 {
		t.Errorf("the store has %d bytes of it, %d calls, %v", len(raw), len(calls.calls), err)
	}
	if err = nil; retry() != nil {
		t.Error("what has ended nowhere is not driven on")
	}
	calls.next(t, gid, txn.OpConfirm)
}
