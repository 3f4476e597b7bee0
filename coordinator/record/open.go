package record

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file has what a survivor needs to continue a global saga or workflow from the arbiter's copy.

// OpenFormat is the first record format with global sagas and workflows. It marks their undecided records, because an older
// coordinator would run their steps without the arbiter, and abort them after a failover.
const OpenFormat = 4

const keptEpochField protowire.Number = 5

// EncodeOpen returns the arbiter's copy of an undecided record, for a holder in the given epoch. It has no timeline.
func (t *Tx) EncodeOpen(epoch uint64) ([]byte, error) {
	open := Tx{State: t.State, KeptEpoch: epoch}
	return open.Encode()
}

// PutInDoubt marks an undecided record that may be outdated, so that it does not end or resume by itself.
func (t *Tx) PutInDoubt() {
	t.State.InDoubt = true
	t.State.Reason = "" // A reason would mark it as a withheld abort.
	t.KeptEpoch = 0     // A saga or workflow with one counts as current.
	t.Closed, t.Progress = nil, nil
}

// KeptEpochOf returns the KeptEpoch of an encoded record, without decoding the rest. It is 0 for malformed bytes.
func KeptEpochOf(encoded []byte) uint64 {
	for len(encoded) > 0 {
		field, _, n := protowire.ConsumeField(encoded)
		if n < 0 {
			return 0
		}
		if field == keptEpochField {
			epoch, _ := protowire.ConsumeVarint(encoded[protowire.SizeTag(field):n])
			return epoch
		}
		encoded = encoded[n:]
	}
	return 0
}

// IsKept reports whether an encoded record has a KeptEpoch.
func IsKept(encoded []byte) bool { return KeptEpochOf(encoded) != 0 }

// stepStatus adds a step's status to a decision. Without it, a survivor would first compensate later steps that never started.
func (e *encoder) stepStatus(b *txn.Branch) {
	e.uint(12, uint64(b.One.Status))
	e.bool(13, b.Two.Status == txn.OpSkipped)
}

// readStepStatus reverses stepStatus, for a decision without its progress part.
func readStepStatus(stored *recordpb.Branch, b *txn.Branch) error {
	if stored.GetActionStatus() > uint32(txn.OpSkipped) {
		return fmt.Errorf("%w: unknown step status %d", ErrCorrupt, stored.GetActionStatus())
	}
	b.One.Status = txn.OpStatus(stored.GetActionStatus())
	if stored.GetSkipsCompensation() {
		b.Two.Status = txn.OpSkipped
	}
	return nil
}
