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
)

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
