package planning

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// A failover leaves the new owner the record of the begin, or the decision alone. Neither shows a failed try.
func TestAMisspelledExecuteEndsAfterAFailover(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	step := func(s txn.State, events ...txn.Event) txn.State {
		t.Helper()
		for _, event := range events {
			var err error
			s, _, err = txn.Step(s, event)
			must(err)
		}
		return s
	}
	const late = 100_000
	for _, participant := range []string{"misspelled", "r"} {
		f := newReplicatedFixture(t)
		b := branchAt("1", "lockstep://"+participant+"/spend")
		b.Try = "lockstep://" + participant + "/spend/try"
		must(f.send(txn.Execute{At: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{b}}}))
		begin, err := (&record.Tx{State: f.state}).Encode()
		must(err)
		returned, err := record.Decode(begin)
		must(err)
		aborted := record.Tx{State: step(f.state, txn.Reply{At: 1, Epoch: 1, Branch: "1", Op: txn.OpTry, Attempt: 1, Outcome: txn.Unknown, Unsent: participant != "r"}, txn.Tick{At: late, Epoch: 1})}
		must(aborted.Close())
		replicated, err := record.FromParts(aborted.Closed, nil, record.Head{}, record.Head{}, 0, 0)
		must(err)

		for name, tx := range map[string]*record.Tx{"begin": returned, "decision": replicated} {
			s := step(txn.Reloaded(tx.State), txn.Tick{At: late, Epoch: 2},
				txn.Reply{At: late, Epoch: 2, Branch: "1", Op: txn.OpCancel, Attempt: 1, Outcome: txn.Unknown, Unsent: true})
			if mayHaveTried := participant == "r"; s.Phase.Finished() == mayHaveTried {
				t.Errorf("at participant %s, the new owner has the %s, and the transaction is %s", participant, name, s.Phase)
			}
		}
	}
}
