package storerecovery

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	failover "github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// A backup can have the hold and lack its confirm. Without any call, the recovery would report a posting as restored that is not.
func TestTheConfirmOfARebuiltCommitIsReplayedByName(t *testing.T) {
	b := failover.BranchOf(failover.Try{Participant: "payments", Branch: "2"})
	b.Two.Status = txn.OpDone
	s := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{b}}
	calls := (&recovery{owners: &slot.Map{}}).callsOf(s, 0, acknowledged(s, 0))
	if len(calls) != 1 || calls[0].Op != txn.OpConfirm || calls[0].URL != b.Confirm {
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

func TestAMissingBranchFromBeforeTheBackupIsNotReplayedIfRowsWereCleaned(t *testing.T) {
	for keptSince, stops := range map[int64]bool{0: false, 1: true} {
		r := recovering(t, 0, inspected{KeptSinceMillis: keptSince})
		missing, err := r.notPosted(t.Context(), r.candidatesOf(committed(registry.Scheme+"wallet/debit", intactAt/2)))
		if needsConsent(err) != stops || (len(missing) == 0) != stops {
			t.Errorf("rows kept since %d: got %d replays and %v", keptSince, len(missing), err)
		}
	}
}
