package participantstore

import (
	"math"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func (c *copies) unforkedUntil(region string) int64 {
	c.t.Helper()
	w := c.witnesses[region]
	millis, err := w.UnforkedUntil(c.t.Context(), w.Bindings()[Site{"east", "bank"}].ID)
	must(c.t, err)
	return millis
}

func (c *copies) mayHaveForked(region string) bool {
	c.t.Helper()
	return c.unforkedUntil(region) == storecheck.IntactUnknown
}

func exchangeOnce(t *testing.T, w *Witness) {
	t.Helper()
	consulted, err := w.consult(t.Context())
	must(t, err)
	must(t, w.completeEntries(t.Context(), consulted))
}

func TestASilentRegionRulesOutAForkOnlyUntilItLastAnswered(t *testing.T) {
	c := newCopies(t, startProcess(t, t.TempDir()))
	before := time.Now().UnixMilli()
	if got := c.unforkedUntil("east"); got != math.MaxInt64 {
		t.Errorf("while west answers: %d", got)
	}
	if !c.acknowledges("east", "saved") {
		t.Fatal("the database took no try")
	}
	must(t, c.witnesses["east"].Save(t.Context()))
	c.partitioned.Store(true)
	c.witnesses["east"] = &Witness{Dependencies: c.witnesses["east"].Dependencies}
	must(t, c.witnesses["east"].Open(t.Context()))
	after := time.Now().UnixMilli()
	if got := c.unforkedUntil("east"); got < before || got > after {
		t.Errorf("got %d, want a time from %d to %d", got, before, after)
	}
}

// Each process restarts before the regions meet again, so none of them remembers that it has kept serving.
func TestAForkIsRememberedThroughRestarts(t *testing.T) {
	dir := t.TempDir()
	c := newCopies(t, startProcess(t, dir))
	if !c.acknowledges("west", "before") || c.mayHaveForked("east") {
		t.Fatal("the original took no try, or counts as forked")
	}
	copied := copyOf(t, dir)
	c.partitioned.Store(true)
	c.serving["west"].Store(startProcess(t, copied))
	must(t, c.witnesses["west"].AdmitServer(t.Context(), c.url)) // The operator is wrong.
	if !c.acknowledges("west", "at-copy") || !c.acknowledges("east", "at-original") {
		t.Fatal("the copies did not both serve")
	}
	c.serving["west"].Store(startProcess(t, copied))
	c.serving["east"].Store(startProcess(t, dir))
	restarted := &Witness{Dependencies: c.witnesses["west"].Dependencies}
	must(t, restarted.Open(t.Context()))
	c.partitioned.Store(false)

	exchangeOnce(t, c.witnesses["west"])
	if !c.mayHaveForked("east") {
		t.Error("the database's region does not learn of the partial entry")
	}
	if restarted.partialEntries(restarted.Bindings()[Site{"east", "bank"}].ID) == 0 {
		t.Error("a restarted coordinator has forgotten the partial entry")
	}
}

func TestARestartDuringAPartitionIsForgottenAfterIt(t *testing.T) {
	dir := t.TempDir()
	c := newCopies(t, startProcess(t, dir))
	c.partitioned.Store(true)
	restarted := startProcess(t, dir)
	c.serving["east"].Store(restarted)
	c.serving["west"].Store(restarted)
	if !c.acknowledges("east", "partitioned") {
		t.Fatal("the restarted process took no try")
	}
	exchangeOnce(t, c.witnesses["east"])
	if !c.mayHaveForked("east") {
		t.Error("the partial entry has ended although west is unreachable")
	}
	c.partitioned.Store(false)
	departed := &Witness{Dependencies: c.witnesses["east"].Dependencies}
	must(t, departed.Open(t.Context())) // Its key now has the partial entry too.
	exchangeOnce(t, c.witnesses["east"])
	if c.mayHaveForked("east") || c.mayHaveForked("west") || !c.acknowledges("west", "after") {
		t.Error("the database still counts as forked, or takes no try")
	}
}
