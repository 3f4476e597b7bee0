package failover

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAStalledBatchAbortsTheMoveAndIsNeverGiven(t *testing.T) {
	never := func(int) bool { return false }
	for _, c := range []struct {
		owner slot.Owner
		then  Act
	}{
		{slot.Owner{Region: "east", Status: slot.Draining, Op: "op"}, Undo},
		{slot.Owner{Region: "east", Status: slot.Sealed, Op: "op"}, Undo},
		{slot.Owner{Region: "west", Status: slot.Active}, Finish},
	} {
		m := newModel(Handover, 1)
		m.owners[0], m.runs.StartedMillis = c.owner, 1
		o := Observed{AtMillis: 1 + m.runs.Plan.Patience().Milliseconds(), Owners: &m.owners, Reached: never, Serves: never}
		if s := Next(m.runs, o); s.Act != Wait {
			t.Errorf("%s, within the limit: %v", c.owner.Status, s.Act)
		}
		o.SinceMillis = 2 * o.AtMillis
		o.AtMillis = o.SinceMillis + m.runs.Plan.Patience().Milliseconds()
		if s := Next(m.runs, o); s.Act != Wait {
			t.Errorf("%s, within the limit after a late resume: %v", c.owner.Status, s.Act)
		}
		o.AtMillis++
		if s := Next(m.runs, o); s.Run.Status != Aborting || Next(s.Run, o).Act != c.then {
			t.Errorf("%s, past the limit: %s, and then %v", c.owner.Status, s.Run.Status, Next(s.Run, o).Act)
		}
	}
}
