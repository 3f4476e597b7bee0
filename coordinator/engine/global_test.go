package engine_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func payGlobally() txn.Spec {
	sp := pay()
	sp.Opt.Durability = txn.Global
	return sp
}

func decisionOf(t *testing.T, w *world, gid txn.Gid) txn.Phase {
	t.Helper()
	w.mu.Lock()
	body := w.decisions[gid]
	w.mu.Unlock()
	if body == nil {
		return txn.PhaseNone
	}
	tx, err := record.FromParts(body, nil, record.Head{}, record.Head{}, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	return tx.State.Phase
}

// Rule (G2): no confirm leaves before the arbiter has the decision, however long it takes; and the answer waits for it too.
func TestAGlobalDecisionIsTheArbitersFirst(t *testing.T) {
	t.Parallel()
	w := newWorld("east", "west")
	calls := newDesk()
	east, _ := w.places["east"].join(t, calls)
	const n = 4
	gid := gidIn(n, 1)
	var lost atomic.Int64
	w.eat = func(engine.GlobalDecision) bool { return lost.Add(1) <= 3 }
	answered := make(chan error, 1)
	go func() {
		_, err := east.Do(context.Background(), engine.Request{Gid: gid, Event: txn.Execute{Spec: payGlobally()}, Want: engine.WantDecided})
		answered <- err
	}()
	for range 2 {
		c := <-calls.calls
		c.answer(txn.Done)
	}
	until(t, "the decision was lost three times", func() bool { return lost.Load() >= 1 })
	select {
	case c := <-calls.calls:
		if decisionOf(t, w, gid) != txn.PhaseCommitting {
			t.Fatalf("%s left before the decision", c.Op)
		}
		c.answer(txn.Done)
	case err := <-answered:
		if err != nil || decisionOf(t, w, gid) != txn.PhaseCommitting {
			t.Fatalf("answered before the decision: %v", err)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("nothing came of it")
	}
	until(t, "the decision is the arbiter's", func() bool { return decisionOf(t, w, gid) == txn.PhaseCommitting })
}

// Rule (G1, G2): where the arbiter has another decision, that one is carried out, and the client learns it.
func TestTheFirstDecisionInTheArbiterStands(t *testing.T) {
	t.Parallel()
	const n = 4
	for _, tc := range []struct {
		name   string
		stands bool // commit
		late   bool // a branch is registered between the two
		again  bool // and the second decision is the same as the first
	}{
		{name: "an abort was first"}, {name: "a commit was first", stands: true},
		{name: "an abort was first, and a branch came", late: true}, {name: "an abort was first, a branch came, and it is aborted again", late: true, again: true},
		{name: "a commit was first, a branch came, and it is submitted again", stands: true, late: true, again: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld("east", "west")
			calls := newDesk()
			east, stop := w.places["east"].join(t, calls)
			ctx := t.Context()
			gid := gidIn(n, 1)
			sp := txn.Spec{Mode: txn.ModeTCC, Opt: txn.Options{Durability: txn.Global}}
			do := func(r *engine.Runner, ev txn.Event) error {
				_, err := r.Do(ctx, engine.Request{Gid: gid, Event: ev, Want: engine.WantAccepted})
				return err
			}
			if err := do(east, txn.Prepare{Spec: sp}); err != nil {
				t.Fatal(err)
			}
			if err := do(east, txn.Register{Mode: txn.ModeTCC, Branch: txn.Branch{ID: "01", Confirm: "http://a/confirm", Cancel: "http://a/cancel"}}); err != nil {
				t.Fatal(err)
			}
			// The decision reaches the arbiter and its holder dies before the region hears of it: another one was there.
			// Where a branch comes between, it was under way until then.
			var under atomic.Pointer[[]byte]
			w.eat = func(d engine.GlobalDecision) bool {
				if under.Store(&d.Body); !tc.late {
					w.decisions[d.Gid] = d.Body
				}
				return true
			}
			ev, other, want := txn.Event(txn.Abort{Reason: "first"}), txn.Event(txn.Submit{Spec: txn.Spec{Mode: txn.ModeTCC}}), txn.OpCancel
			if tc.stands {
				ev, other, want = other, ev, txn.OpConfirm
			}
			go func() { _ = do(east, ev) }()
			until(t, "the first decision is sent", func() bool { return under.Load() != nil })
			stop()
			w.eat = nil
			for len(calls.calls) > 0 {
				<-calls.calls
			}
			next, _ := w.places["east"].join(t, calls)
			branches := 1
			if tc.late { // it is accepted, and so it may be tried: what it holds must not be held for ever
				branches = 2
				if err := do(next, txn.Register{Mode: txn.ModeTCC, Branch: txn.Branch{ID: "02", Confirm: "http://b/confirm", Cancel: "http://b/cancel"}}); err != nil {
					t.Fatal(err)
				}
				w.mu.Lock()
				w.decisions[gid] = *under.Load()
				w.mu.Unlock()
			}
			if tc.again {
				other = ev
			}
			if err := do(next, other); (err == nil) != tc.again {
				t.Fatalf("%v; only what stands may be accepted", err)
			}
			for range branches {
				calls.next(t, gid, want).answer(txn.Done)
			}
			until(t, "it ends as the arbiter says", func() bool {
				rep, err := next.Do(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
				return err == nil && rep.State.Phase.Finished() && rep.State.Phase.Commit() == tc.stands
			})
		})
	}
}

// Rule (G4): an owner of before decides nothing: the arbiter compares the epoch.
func TestAnOwnerOfBeforeDecidesNothingGlobally(t *testing.T) {
	t.Parallel()
	const n = 4
	w := newWorld("east", "west")
	calls := newDesk()
	east, _ := w.places["east"].join(t, calls)
	gid := gidIn(n, 1)
	if _, err := east.Do(t.Context(), engine.Request{Gid: gid, Event: txn.Execute{Spec: payGlobally()}, Want: engine.WantAccepted}); err != nil {
		t.Fatal(err)
	}
	// The slot was taken from it, and it has not heard.
	w.mu.Lock()
	m := *w.owners
	m[n].Epoch = m[n].Epoch.Next(2)
	held := w.owners
	w.mu.Unlock()
	w.eat = func(d engine.GlobalDecision) bool { return false }
	w.mu.Lock()
	w.owners = &m
	w.mu.Unlock()
	for range 2 {
		c := <-calls.calls
		c.answer(txn.Done)
	}
	select {
	case c := <-calls.calls:
		if c.Op == txn.OpConfirm || c.Op == txn.OpCancel {
			t.Fatalf("%s left though the arbiter refused the decision", c.Op)
		}
	case <-time.After(300 * time.Millisecond):
	}
	if d := decisionOf(t, w, gid); d != txn.PhaseNone {
		t.Fatalf("decided %s in an epoch that has ended", d)
	}
	_ = held
}

// TestAGlobalBeginFailsFastWhileTheArbiterIsAway: with the reason, and a regional one goes on.
func TestAGlobalBeginFailsFastWhileTheArbiterIsAway(t *testing.T) {
	t.Parallel()
	w := newWorld("east")
	w.places["east"].away = errors.New("the arbiter was not heard")
	east, _ := w.places["east"].join(t, newDesk())
	n := 10
	until(t, "a global begin is refused", func() bool {
		n++
		_, err := east.Do(t.Context(), engine.Request{Gid: gidIn(4, n), Event: txn.Prepare{Spec: txn.Spec{Mode: txn.ModeTCC, Opt: txn.Options{Durability: txn.Global}}}, Want: engine.WantAccepted})
		return errors.Is(err, engine.ErrUnavailable) && strings.Contains(err.Error(), "the arbiter was not heard") && strings.Contains(err.Error(), "regional")
	})
	if _, err := east.Do(t.Context(), engine.Request{Gid: gidIn(4, 2), Event: txn.Prepare{Spec: txn.Spec{Mode: txn.ModeTCC}}, Want: engine.WantAccepted}); err != nil {
		t.Fatal(err)
	}
}

// TestAGlobalDecisionWaitsForNothingElse: a coordinator that has nothing else to do asks the arbiter at once, and not when the next
// event comes, which may be a timeout.
func TestAGlobalDecisionWaitsForNothingElse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld("east", "west")
		calls := newDesk()
		east, _ := w.places["east"].join(t, calls)
		asked := make(chan struct{}, 1)
		w.eat = func(engine.GlobalDecision) bool { asked <- struct{}{}; return false }
		for k := range 10 {
			go func() {
				_, _ = east.Do(t.Context(), engine.Request{Gid: gidIn(4, k), Event: txn.Execute{Spec: payGlobally()}, Want: engine.WantAccepted})
			}()
			(<-calls.calls).answer(txn.Done)
			last := <-calls.calls
			time.Sleep(20 * time.Millisecond) // all is quiet
			last.answer(txn.Done)
			synctest.Wait() // the clock does not advance, so no timer can help
			select {
			case <-asked:
			default:
				t.Fatal("the arbiter was not asked after the last try")
			}
			for range 2 {
				(<-calls.calls).answer(txn.Done)
			}
		}
	})
}
