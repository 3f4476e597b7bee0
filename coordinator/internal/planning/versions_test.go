package planning

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
)

func TestABranchIsNotRegisteredWithThePlanOfAnotherVersion(t *testing.T) {
	f := newFixture(t)
	register := func(id txn.BranchID, version plans.Version) txn.Event {
		plan, err := version.Stamp([]byte(`{"account":"ann"}`))
		if err != nil {
			t.Fatal(err)
		}
		f.answers["west"] = plans.Answer{Plan: plan}
		b := branchOf("p", "{}")
		b.ID = id
		return txn.Register{At: 1, Epoch: 1, Branch: b}
	}
	f.state = txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhasePrepared, Epoch: 1}
	const first = `{"lockstep_plan":{"lockstep_version":{"application":"1","file":"a"},"account":"ann"}}`
	f.wantStored(register("1", plans.Version{"application": "1", "file": "a"}), first)
	f.wantError(register("2", plans.Version{"application": "2", "file": "a"}), false, `application versions "1" and "2"`)
	f.wantError(register("2", plans.Version{"file": "b"}), false, `file versions "a" and "b"`)
	f.wantStored(register("2", plans.Version{"file": "a"}), first)
	f.wantStored(register("3", nil), first)
	f.wantStored(register("1", plans.Version{"application": "2"}), first) // A repeat keeps its plan.
}
