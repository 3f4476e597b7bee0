package engine

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestWhichTransactionsAreStuck(t *testing.T) {
	t.Parallel()
	const now, recently, longAgo = 100_000, 99_000, 1000
	done := txn.OpState{Status: txn.OpDone}
	committing := func(decidedAt int64, confirm txn.OpState, change func(*txn.State)) *txn.State {
		tx := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, DecidedAt: decidedAt,
			Branches: []txn.Branch{{ID: "debit", One: done, Two: done}, {ID: "credit", One: done, Two: confirm}}}
		if change != nil {
			change(tx)
		}
		return tx
	}
	for name, c := range map[string]struct {
		tx        *txn.State
		want      string
		unsettled int64
	}{
		"a confirm in flight":   {committing(recently, txn.OpState{InFlight: true}, nil), "", recently},
		"five failures":         {committing(recently, txn.OpState{Fails: 5, LastError: "404"}, nil), "confirm credit 404 true", recently},
		"a long back-off":       {committing(longAgo, txn.OpState{Fails: 1, LastError: "500", NextAt: 100 * now}, nil), "confirm credit 500 true", longAgo},
		"no failure is counted": {committing(longAgo, txn.OpState{}, nil), "confirm credit  true", longAgo},
		"stopped":               {committing(recently, txn.OpState{}, func(tx *txn.State) { tx.Stopped = true }), "confirm credit  true", recently},
		"a cancel":              {committing(longAgo, txn.OpState{}, func(tx *txn.State) { tx.Phase = txn.PhaseAborting }), "cancel credit  false", longAgo},
		"stopped undecided":     {committing(0, txn.OpState{}, func(tx *txn.State) { tx.Phase, tx.Stopped = txn.PhasePrepared, true }), "   false", 0},
		"a long hold":           {committing(0, txn.OpState{}, func(tx *txn.State) { tx.Phase = txn.PhasePrepared }), "", 0},
		"a delayed message":     {committing(longAgo, txn.OpState{}, func(tx *txn.State) { tx.Branches[1].Message = true }), "", 0},
		"ended":                 {committing(longAgo, done, func(tx *txn.State) { tx.Phase = txn.PhaseCommitted }), "", 0},
	} {
		var summary StuckSummary
		summary.add(c.tx, now)
		got := ""
		for _, tx := range summary.Oldest {
			got += fmt.Sprintf("%s %s %s %t", tx.Op, tx.Branch, tx.Error, tx.HalfPosted)
		}
		if got != c.want || summary.Count != len(summary.Oldest) || summary.UnsettledSinceMillis != c.unsettled {
			t.Errorf("%s: got %q of %+v, want %q and unsettled since %d", name, got, summary, c.want, c.unsettled)
		}
	}
}

func TestTheOldestStuckTransactionsOfAllCoordinatorsAreListed(t *testing.T) {
	t.Parallel()
	var summaries [2]StuckSummary
	for n := int64(200); n > 0; n-- {
		summaries[n%2].add(&txn.State{Gid: txn.Gid(fmt.Sprint(n)), Phase: txn.PhasePrepared, Stopped: true, BegunAt: n}, 0)
	}
	all := summaries[0].Merge(summaries[1])
	if all.Count != 200 || len(all.Oldest) != stuckListedMax || all.Oldest[0].Gid != "1" || all.Oldest[stuckListedMax-1].BegunMillis != stuckListedMax {
		t.Errorf("got %+v", all)
	}
}

func TestMessagesThatAreSetAsideHideNoStuckConfirm(t *testing.T) {
	t.Parallel()
	var summary StuckSummary
	add := func(gid string, begunAt int64, b txn.Branch) {
		summary.add(&txn.State{Gid: txn.Gid(gid), Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, BegunAt: begunAt, Branches: []txn.Branch{b}}, 0)
	}
	for n := range int64(100) {
		add(fmt.Sprint(n), n, txn.Branch{Message: true, Two: txn.OpState{Fails: 1, Rejections: txn.MessageRejectionsMax}})
	}
	add("confirm", 1000, txn.Branch{Two: txn.OpState{Fails: StuckFails}})
	if all := summary.Merge(StuckSummary{}); all.Count != 101 || all.Oldest[0].Gid != "confirm" || !all.Oldest[1].SetAside {
		t.Errorf("got %+v", all)
	}
}

func TestARepeatThatKeepsThePostedGidIsStuck(t *testing.T) {
	for label, want := range map[string]int{"true": 1, "": 0} {
		var summary StuckSummary
		summary.add(&txn.State{Phase: txn.PhasePrepared, InDoubt: true, Reason: "timeout", Labels: map[string]string{txn.ProvenLabel: label}}, 0)
		if summary.Count != want {
			t.Errorf("proven %q: %+v", label, summary)
		}
	}
}

func TestACommitIsNotFinishedUntilItsMessageIsDelivered(t *testing.T) {
	t.Parallel()
	summary := StuckSummary{FinishedToMillis: 900}
	summary.add(&txn.State{Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, DecidedAt: 500, Branches: []txn.Branch{{Message: true}}}, 900)
	if summary.Merge(StuckSummary{}).FinishedToMillis != 500 || summary.UnsettledSinceMillis != 0 {
		t.Errorf("got %+v", summary)
	}
}
