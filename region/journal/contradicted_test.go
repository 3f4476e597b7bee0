package journal

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// TestARowThatWasChangedContradictsNobody: the chain does not prove it, and the store's record is driven.
func TestARowThatWasChangedContradictsNobody(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		var m, other sample.Maker
		row := m.Row(sample.Payment{Gid: "a", BegunAt: begin, Decided: true})
		flipped := row
		flipped.Closed = other.Row(sample.Payment{Gid: "a", BegunAt: begin, Decided: true, Abort: true}).Closed
		flipped.Phase = txn.PhaseAborting
		mustAppend(t, j, flipped)
		if got, err := j.Contradicted(t.Context(), map[txn.Gid][]byte{"a": row.Closed}); err != nil || len(got) != 0 {
			t.Fatalf("%q, %v", got, err)
		}
	})
}
