package planning

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// entryOf reads "ID AMOUNT STATE". The state is posted, held by a coordinator, or tried by a client.
func entryOf(t *testing.T, text string, isConserved bool) protocol.Entry {
	var id, state string
	var amount int64
	if _, err := fmt.Sscan(text, &id, &amount, &state); err != nil {
		t.Fatal(err)
	}
	e := protocol.Entry{ID: id, Name: "move", Payload: fmt.Append(nil, amount), IsPosted: state == "posted", ByClient: state == "tried",
		Effect: protocol.Effect{Account: "a" + id, Amount: max(amount, -amount), Debit: amount < 0}}
	if isConserved {
		e.Changes = held(fmt.Sprint(amount)).Changes
	}
	return e
}

func rebuiltFrom(t *testing.T, entries ...protocol.Entry) *txn.State {
	var tries []recovery.Try
	for _, e := range entries {
		tries = append(tries, recovery.Try{Participant: "r", Branch: txn.BranchID(e.ID), State: recovery.Tried, ByClient: e.ByClient})
	}
	tx, _, err := recovery.Doubt("g", tries, 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	return &tx.State
}

func answerWith(entries ...protocol.Entry) *home {
	h := &home{participant: &registry.Participant{Name: "r"}, answer: protocol.CommitAnswer{Entries: entries}}
	for _, e := range entries {
		h.answer.Held, h.answer.AnyPosted = append(h.answer.Held, e.ID), h.answer.AnyPosted || e.IsPosted
	}
	return h
}

func verdictOf(s *txn.State, found survivors) string {
	switch restored, err := judgeRebuilt(s, found); {
	case err != nil:
		return "refused"
	case restored != nil:
		return fmt.Sprint(len(restored.Branches), " restored")
	}
	return "by ids"
}

func TestARebuiltTransactionCommitsOnlyIfItsTotalsStayExact(t *testing.T) {
	for entries, want := range map[string][2]string{ // The verdicts with and without a conserved quantity.
		"01 -215 tried, 02 215 posted":                       {"2 restored", "2 restored"},
		"01 -9 tried, 02 215 posted":                         {"refused", "refused"},
		"01 -9 tried, 02 9 tried":                            {"2 restored", "2 restored"},
		"02 215 tried":                                       {"refused", "refused"},
		"01 -215 tried, 02 215 held":                         {"2 restored", "2 restored"},
		"01 -215 tried, 02 215 posted, 04 215 tried":         {"refused", "refused"},
		"01 -5 posted, 02 5 posted, 03 -5 tried, 04 5 tried": {"refused", "refused"},
		"01 -10 tried, 02 5 posted, 02 5 posted, 03 5 tried": {"3 restored", "3 restored"}, // A replica has the posting too.
		"01 -10 tried, 02 4 posted, 02 6 tried":              {"refused", "refused"},
		"01 -5 posted, 02 5 held, 03 -5 tried, 04 5 tried":   {"refused", "refused"},
		"01 -5 tried, 02 5 tried, 03 -9 tried, 04 9 tried":   {"refused", "refused"},
		"01 -5 tried, 02 5 posted, 03 0 tried":               {"3 restored", "3 restored"},
		"01 -5 posted, 02 5 posted, 03 0 tried":              {"3 restored", "3 restored"},
		"02 215 held":                                        {"refused", "by ids"},
		"01 -215 held, 02 215 held":                          {"by ids", "by ids"},
		"02 215 held, 03 5 posted":                           {"by ids", "by ids"},
	} {
		for i, isConserved := range []bool{true, false} {
			var all []protocol.Entry
			for text := range strings.SplitSeq(entries, ", ") {
				all = append(all, entryOf(t, text, isConserved))
			}
			if got := verdictOf(rebuiltFrom(t, all...), survivorsOf(comparison{answerWith(all...)})); got != want[i] {
				t.Errorf("%s, conserved %t: %s, want %s", entries, isConserved, got, want[i])
			}
		}
	}
}

func TestARebuiltTransactionThatMayBeIncompleteIsRefused(t *testing.T) {
	debit, credit, other := entryOf(t, "01 -5 tried", true), entryOf(t, "02 5 posted", true), entryOf(t, "03 1 held", true)
	older := &home{participant: &registry.Participant{Name: "older"}, answer: protocol.CommitAnswer{Posted: []string{other.ID}}}
	whole := survivorsOf(comparison{answerWith(debit, credit)})
	issued, undeclared := entryOf(t, "02 5 tried", true), entryOf(t, "02 215 posted", false)
	issued.Changes = strings.Replace(issued.Changes, "}", `,"exempt":true}`, 1)
	sameID := &home{participant: older.participant, answer: protocol.CommitAnswer{Posted: []string{credit.ID}}}
	elsewhere := rebuiltFrom(t, debit, credit)
	elsewhere.Branches[1].Confirm = "lockstep://pinned" + txn.SettlePath
	silent := whole
	silent.silent = "r in east"
	for name, got := range map[string]string{
		"a credit that may issue":                        verdictOf(rebuiltFrom(t, issued), survivorsOf(comparison{answerWith(issued)})),
		"a half-deployed declaration":                    verdictOf(rebuiltFrom(t, debit, undeclared), survivorsOf(comparison{answerWith(debit, undeclared)})),
		"a described id at an older participant":         verdictOf(rebuiltFrom(t, debit, credit), survivorsOf(comparison{answerWith(debit, credit), sameID})),
		"a described id at a pinned participant":         verdictOf(elsewhere, whole),
		"a hold at a participant that is not replicated": verdictOf(rebuiltFrom(t, debit, credit, other), whole),
		"a posting at an older participant":              verdictOf(rebuiltFrom(t, debit, credit), survivorsOf(comparison{answerWith(debit, credit), older})),
		"a silent home in the failed region":             verdictOf(rebuiltFrom(t, debit, credit), silent),
		"a hold that the record does not know":           verdictOf(rebuiltFrom(t, other), survivorsOf(comparison{answerWith(other, entryOf(t, "04 -1 held", true))})),
	} {
		if got != "refused" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// The fixture's participant describes no entries, like one of an older release.
func TestAnUncheckedHoldOfAProvenCommitWaitsForTheFailedRegion(t *testing.T) {
	for _, c := range []struct {
		decision               txn.Resolve
		skips, isAbandoned, ok bool
	}{
		{decision: txn.Resolve{Commit: true}},
		{decision: txn.Resolve{}},
		{decision: txn.Resolve{Commit: true}, isAbandoned: true},
		{decision: txn.Resolve{}, isAbandoned: true, ok: true},
		{decision: txn.Resolve{Commit: true, Unverified: true}, ok: true},
		{decision: txn.Resolve{Commit: true}, skips: true, ok: true},
	} {
		f := newReplicatedFixture(t)
		f.state, f.holds["01"], f.planner.SkipCommitChecks = *rebuiltFrom(t, entryOf(t, "01 -9 tried", true)), held("-9"), c.skips
		f.state.Labels[txn.ProvenLabel] = "true"
		if !c.isAbandoned {
			f.owners[slot.Of("g")].Lost = 1
		}
		f.planner.ListPartlyPosted = func(context.Context, txn.Gid, error) error { return nil }
		c.decision.Reason, c.decision.ByOperator = "ticket", true
		if err := f.send(c.decision); f.state.Phase.Decided() != c.ok || (err == nil) != c.ok {
			t.Errorf("%+v: it is %s: %v", c, f.state.Phase, err)
		}
	}
}

func TestACommitThatAnOlderHolderIgnoresIsNoSuccess(t *testing.T) {
	f := newReplicatedFixture(t)
	onlyReads := func(context.Context, engine.Request) (engine.Reply, error) {
		return engine.Reply{State: *rebuiltFrom(t, entryOf(t, "01 1 held", false))}, nil
	}
	commit := engine.Request{Gid: "g", Event: txn.Resolve{Commit: true, ByOperator: true, Reason: "ticket"}}
	if _, err := f.planner.Around(t.Context(), commit, onlyReads); err == nil {
		t.Error("the command has succeeded")
	}
}

func TestAGidThatIsRebuiltAfterTheCheckIsNotCommitted(t *testing.T) {
	f := newReplicatedFixture(t)
	var isSent bool
	unknownWhenRead := func(_ context.Context, req engine.Request) (engine.Reply, error) {
		isSent = isSent || req.Event != nil
		return engine.Reply{}, nil
	}
	commit := engine.Request{Gid: "g", Event: txn.Resolve{Commit: true, ByOperator: true, Reason: "ticket"}}
	if _, err := f.planner.Around(t.Context(), commit, unknownWhenRead); isSent || !hasCode(err, txn.CodeNotFound) {
		t.Errorf("sent %t: %v", isSent, err)
	}
}

func TestAnOperatorsCommitThatResumesASagaIsASuccess(t *testing.T) {
	f := newReplicatedFixture(t)
	resumes := func(_ context.Context, req engine.Request) (engine.Reply, error) {
		return engine.Reply{State: txn.State{Gid: "g", Mode: txn.ModeSaga, Phase: txn.PhaseRunning, InDoubt: req.Event == nil, Opt: txn.Options{Durability: txn.Global}}}, nil
	}
	commit := engine.Request{Gid: "g", Event: txn.Resolve{Commit: true, ByOperator: true, Reason: "ticket"}}
	if _, err := f.planner.Around(t.Context(), commit, resumes); err != nil {
		t.Error(err)
	}
}
