package engine

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file refuses a request that would make a record too large to store. Once accepted, its write would be retried for ever.

const (
	// globalClosedMax is arbiter.ClosedBytesMax. regionalClosedMax leaves room for the progress part within etcd's 1.5 MiB.
	globalClosedMax   = 1 << 20
	regionalClosedMax = 1536<<10 - 64<<10
	// decisionReserve is room for what a decision adds: its reason, its labels and the steps' statuses. An abort is never refused.
	decisionReserve = 16 << 10
	// closingReserve is room for a workflow's closing rows; see txn.WorkflowStep.IsClosing.
	closingReserve = txn.RegisteredMax * 128
)

// resultTooLarge replaces a workflow's result that does not fit. It is not base64, so DTM's SDK fails to decode it and never returns it as a result.
const resultTooLarge = "!the result was too large to store"

// withoutResult returns a smaller end of a workflow, if there is one. The workflow's work is done by then, so a refusal would
// leave it open for ever. Its first caller has the result already.
func withoutResult(ev txn.Event) (_ txn.Event, isSmaller bool) {
	end, isEnd := ev.(txn.EndWorkflow)
	if !isEnd {
		return ev, false
	}
	size := len(end.Result) + len(end.Reason)
	if len(end.Result) > len(resultTooLarge) {
		end.Result = resultTooLarge
	}
	end.Reason = txn.Clip(end.Reason)
	return end, len(end.Result)+len(end.Reason) < size
}

// mayGrow reports whether an event adds a client's data to a record.
func mayGrow(ev txn.Event) bool {
	switch ev.(type) {
	case txn.Prepare, txn.Register, txn.RegisterStep, txn.Submit, txn.Execute, txn.EndWorkflow:
		return true
	}
	return false
}

// requireRoom refuses a change after which the closed part would exceed its limit. A change that adds nothing is never refused.
func requireRoom(before, after *txn.State) error {
	limit := regionalClosedMax
	if after.Opt.Durability == txn.Global {
		limit = globalClosedMax
	}
	if !after.Phase.Decided() {
		limit -= decisionReserve
	}
	isClosing := len(after.Steps) > 0 && after.Steps[len(after.Steps)-1].IsClosing()
	if after.Mode == txn.ModeWorkflow && !after.Phase.Decided() && !isClosing {
		limit -= closingReserve
	}
	approximate := record.ApproximateSize(after)
	if approximate < limit/2 {
		return nil
	}
	if hasGrown := approximate > record.ApproximateSize(before); !hasGrown && before.Opt.Durability == after.Opt.Durability {
		return nil
	}
	refusal := &txn.Error{Code: txn.CodeInvalid, Gid: after.Gid, Mode: after.Mode, Phase: before.Phase}
	switch size, err := record.ClosedSize(after); {
	case err != nil:
		refusal.Text = "it cannot be stored: " + err.Error()
	case size > limit:
		refusal.Text = fmt.Sprintf("this request would make its record %d bytes long, and the limit is %d; nothing was changed; send a reference instead of the data", size, limit)
	default:
		return nil
	}
	return refusal
}
