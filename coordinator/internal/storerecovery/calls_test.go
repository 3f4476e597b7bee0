package storerecovery

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	failover "github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// A backup can have the hold and lack its confirm. Without any call, the recovery would report a posting as restored that is not.
func TestTheConfirmOfARebuiltCommitIsReplayedByName(t *testing.T) {
	b := failover.BranchOf(failover.Try{Participant: "payments", Branch: "2"})
	b.Two.Status = txn.OpDone
	s := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{b}}
	goal, ok := acknowledged(s, 0)
	calls := replayOf((&recovery{owners: &slot.Map{}}).routed(s, &b, goal)).calls
	if !ok || len(calls) != 1 || calls[0].Op != txn.OpConfirm || calls[0].URL != b.Confirm {
		t.Errorf("got %v, want only the confirm at %s", calls, b.Confirm)
	}
}

func TestAnAbortedSagaCountsAmongTheTransactionsThatADatabaseMayLack(t *testing.T) {
	for mode, want := range map[txn.Mode]bool{txn.ModeSaga: true, txn.ModeTCC: false} {
		if got := postsEffects(&txn.State{Mode: mode, Phase: txn.PhaseAborted}); got != want {
			t.Errorf("aborted %s: got %v, want %v", mode, got, want)
		}
	}
}

func TestAMissingBranchIsNotReplayedIfAnOlderReleaseMayHaveCleanedIt(t *testing.T) {
	for name, c := range map[string]struct {
		keptSince, intact, oldestKept int64
		stops                         bool
	}{
		"never cleaned":                 {intact: intactAt},
		"cleaned, and in the backup":    {keptSince: 1, intact: intactAt, stops: true},
		"cleaned, and possibly forked":  {keptSince: 1, intact: storecheck.IntactUnknown, stops: true},
		"cleaned, and after the backup": {keptSince: 1, intact: intactAt / 4},
		"an earlier branch is kept":     {keptSince: 1, intact: storecheck.IntactUnknown, oldestKept: intactAt / 4},
		"only a later branch is kept":   {keptSince: 1, intact: intactAt, oldestKept: intactAt, stops: true},
	} {
		r := recovering(t, 0, inspected{KeptSinceMillis: c.keptSince})
		r.identity.IntactMillis, r.oldestKeptMillis = c.intact, c.oldestKept
		missing, err := r.notPosted(t.Context(), r.candidatesOf(committed(registry.Scheme+"wallet/debit", intactAt/2)))
		if err == nil {
			missing, err = r.notCleaned(missing)
		}
		if needsConsent(err) != c.stops || (len(missing) == 0) != c.stops {
			t.Errorf("%s: got %d replays and %v", name, len(missing), err)
		}
	}
}

// deferring answers that no call is finished yet.
type deferring struct{}

func (deferring) Start(c *engine.Call, done func(engine.CallResult)) {
	done(engine.CallResult{Call: c, Outcome: txn.Ongoing})
}

func TestADeferredApplyIsNotAcceptedAsALoss(t *testing.T) {
	r := recovering(t, 0, inspected{})
	r.Invoker = deferring{}
	r.acceptLoss.Store(true)
	s := &committed(registry.Scheme+"wallet/debit", intactAt).State
	record := r.routed(s, &s.Branches[0], posting.Posted)
	record.Apply = "http://wallet/debit/apply"
	p := replayOf(record)
	r.playOne(t.Context(), p)
	if err := r.requireRestored([]*replay{p}); err == nil || needsConsent(err) {
		t.Errorf("got %v, want an error that leads to another attempt", err)
	}
}

func TestACommitThatWasReadFromItsDecisionHasItsHolds(t *testing.T) {
	s := &txn.State{Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Branches: []txn.Branch{{ID: "1", Try: "t", Confirm: "c", Cancel: "x"}}}
	if goal, ok := acknowledged(s, 0); !ok || goal != posting.Held {
		t.Errorf("got %v, %t", goal, ok)
	}
}
