package planning

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestOnlyTheOriginalTakesAReservedGid(t *testing.T) {
	for name, c := range map[string]struct {
		id             string
		isDown, passes bool
	}{"the original": {id: "01", passes: true}, "an altered request": {id: "03"}, "a database is down": {id: "03", isDown: true}} {
		f := newReplicatedFixture(t)
		f.posted, f.holds[c.id], f.planner.IsReserved = []string{"01"}, held(""), func(txn.Gid) bool { return true }
		if c.isDown {
			f.planner.Participants().Named("r").Endpoints["west"] = ""
		}
		b := branchAt(c.id, "lockstep://r/earn")
		b.Try = "lockstep://r/earn/try"
		err := f.send(txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: c.id, Branches: []txn.Branch{b}}})
		if (err == nil) != c.passes || (f.state.Phase != txn.PhaseNone) != c.passes {
			t.Errorf("%s: the Execute is %s; error: %v", name, f.state.Phase, err)
		}
		f.store(branchAt(c.id, "lockstep://r/earn"))
		if _, err := f.planner.checkOpen(t.Context(), &f.state); (err == nil) != c.passes {
			t.Errorf("%s: a client's commit got %v", name, err)
		}
	}
}

func TestABeginThatOutlastsTheRecoveryIsStillCompared(t *testing.T) {
	for id, passes := range map[string]bool{"01": true, "03": false} {
		f := newReplicatedFixture(t)
		f.posted, f.holds[id] = []string{"01"}, held("")
		spec := txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{branchAt(id, "lockstep://r/earn")}}
		if err := f.send(txn.AsPossibleRepeat(txn.Prepare{At: 1, Epoch: 1, Spec: spec})); err != nil {
			t.Fatal(err)
		}
		if _, err := f.planner.checkOpen(t.Context(), &f.state); (err == nil) != passes {
			t.Errorf("the commit of branch %s got %v", id, err)
		}
	}
}

func TestOnlyAReservedGidBeginsAsAPossibleRepeat(t *testing.T) {
	b := branchAt("01", "lockstep://r/earn")
	b.Try = "lockstep://r/earn/try"
	for _, begin := range []txn.Event{
		txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{b}}},
		txn.Prepare{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC}},
	} {
		for _, isReserved := range []bool{true, false} {
			f := newReplicatedFixture(t)
			f.holds["01"], f.planner.IsReserved = held(""), func(txn.Gid) bool { return isReserved }
			if err := f.send(begin); err != nil || f.state.MayRepeat() != isReserved {
				t.Errorf("%T, reserved=%v: the labels are %v; error: %v", begin, isReserved, f.state.Labels, err)
			}
		}
	}
}
