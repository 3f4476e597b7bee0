package participantstore

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// West never calls the database, as a standby region does not.
func TestPositionsStayShortThroughManyRestarts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := newCopies(t, startProcess(t, dir))
	var outdated string
	for i := range 12 {
		outdated = copyOf(t, dir)
		c.serving["east"].Store(startProcess(t, dir))
		if !c.acknowledges("east", fmt.Sprint("try", i)) {
			t.Fatal("the restarted process took no try")
		}
		for _, region := range []string{"west", "east", "west"} {
			must(t, c.witnesses[region].Save(t.Context()))
			exchangeOnce(t, c.witnesses[region])
		}
	}
	for region, w := range c.witnesses {
		if lanes := w.Position(w.Bindings()[Site{"east", "bank"}].ID).Lanes; len(lanes) > 2 {
			t.Errorf("%s requires %d lanes", region, len(lanes))
		}
	}
	c.partitioned.Store(true)
	c.serving["west"].Store(startProcess(t, outdated))
	if report, err := c.witnesses["west"].Ask(t.Context(), c.url, storecheck.Request{Do: storecheck.DoCheck}); err != nil || report.Problem.Cause != storecheck.Behind {
		t.Errorf("west takes the last backup for %+v, %v", report.Problem, err)
	}
}
