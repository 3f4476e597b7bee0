package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func prepareWorkflow(t *testing.T, c *Core, customBytes int) (send func(txn.Event) error) {
	t.Helper()
	send = func(ev txn.Event) error {
		asked := c.Ask(1, Request{Gid: "g", Event: ev, Want: WantAccepted})
		keepAll(c)
		_, _, err := asked.Answer()
		return err
	}
	spec := txn.Spec{Mode: txn.ModeWorkflow, QueryURL: "http://resume", Custom: strings.Repeat("c", customBytes), Opt: txn.Options{RetryInterval: time.Hour}}
	if err := send(txn.Prepare{Spec: spec}); err != nil {
		t.Fatal(err)
	}
	return send
}

func TestAWorkflowThatHasReachedALimitCanRollBackAndEnd(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]struct{ custom, step int }{"steps": {}, "bytes of steps": {step: 2 << 10}, "whole record": {custom: 600 << 10, step: 1 << 10}} {
		c, actions := strictCore(), 0
		send := prepareWorkflow(t, c, size.custom)
		step := func(n int, op string, dataBytes int) error {
			return send(txn.RegisterStep{Step: txn.WorkflowStep{Branch: txn.BranchID(fmt.Sprint(n)), Op: op, Data: make([]byte, dataBytes)}})
		}
		for _, dataBytes := range []int{size.step, 0} {
			for actions < txn.RegisteredMax && step(actions, "action", dataBytes) == nil {
				actions++
			}
		}
		if step(actions, "action", 0) == nil {
			t.Fatalf("%s: it has reached no limit", name)
		}
		for n := range actions {
			if err := step(n, "rollback", 0); err != nil {
				t.Fatalf("%s: rollback %d of %d: %v", name, n, actions, err)
			}
		}
		large := strings.Repeat("r", globalClosedMax)
		if err := send(txn.EndWorkflow{Reason: large, Result: large}); err != nil {
			t.Fatalf("%s: the end: %v", name, err)
		}
		if ended := c.slots[slot.Of("g")].txs["g"].tx; ended.State.Phase != txn.PhaseAborted || ended.State.Result != resultTooLarge {
			t.Errorf("%s: it is %s with the result %.40q", name, ended.State.Phase, ended.State.Result)
		}
	}
}

func TestAWaitingWorkflowIsPackedAgainAfterItsCallback(t *testing.T) {
	t.Parallel()
	c := strictCore()
	c.packing.fromLive = 0
	prepareWorkflow(t, c, 0)
	due := 2 * time.Hour.Milliseconds()
	c.Expire(due)
	c.Replied(due, CallResult{Call: c.Drain().Calls[0], Outcome: txn.Ongoing})
	if c.slots[slot.Of("g")].txs["g"].packed == nil {
		t.Error("it is not packed")
	}
}
