package engine

import (
	"errors"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestNoTransactionBeginsRegionallyWhileReplicationLags(t *testing.T) {
	payment := txn.Spec{Mode: txn.ModeTCC, Digest: "first", Branches: []txn.Branch{{ID: "01", Try: "t", Confirm: "c", Cancel: "x"}}}
	large := txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{{Payload: make([]byte, txn.GlobalBytesMax+1)}}}
	lagging := Core{lagging: errors.New("lagging")}
	withoutArbiter, recovering := lagging, lagging
	withoutArbiter.global, recovering.recovering = errors.New("no arbiter"), func(int) bool { return true }
	const global, regional, refused = "global", "regional", "refused"
	for name, c := range map[string]struct {
		core  *Core
		event txn.Event
		want  string
	}{
		"within the bound":    {&Core{}, txn.Execute{Spec: payment}, regional},
		"execute":             {&lagging, txn.Execute{Spec: payment}, global},
		"prepare":             {&lagging, txn.Prepare{Spec: payment}, global},
		"message":             {&lagging, txn.Submit{Spec: txn.Spec{Mode: txn.ModeMsg}}, global},
		"saga":                {&lagging, txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga}}, refused},
		"XA":                  {&lagging, txn.Prepare{Spec: txn.Spec{Mode: txn.ModeXA}}, refused},
		"canary":              {&lagging, txn.Prepare{Spec: txn.Spec{Mode: txn.ModeXA, Labels: map[string]string{CanaryLabel: "true"}}}, regional},
		"too large":           {&lagging, txn.Execute{Spec: large}, refused},
		"without the arbiter": {&withoutArbiter, txn.Execute{Spec: payment}, refused},
		"unrecovered slot":    {&recovering, txn.Execute{Spec: payment}, refused},
	} {
		event, err := c.core.boundLoss(0, c.event)
		got := regional
		if errors.Is(err, ErrUnavailable) {
			got = refused
		} else if globally(event) {
			got = global
		}
		if got != c.want {
			t.Errorf("%s: %s (%v), want %s", name, got, err, c.want)
		}
	}

	event, err := lagging.boundLoss(0, txn.Execute{Spec: payment})
	state, _, stepErr := txn.Step(txn.State{Gid: "g"}, event)
	payment.Digest, payment.Opt.Timeout = "second", time.Minute
	_, _, repeatErr := txn.Step(state, txn.Execute{Spec: payment})
	if err := errors.Join(err, stepErr, repeatErr); err != nil || !state.RequestSum().Matches(&payment) {
		t.Errorf("a regional repeat with another timeout does not match: %v", err)
	}
}
