package txn

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file has the rules for transactions that a failed region may have decided (ADR 9).

// SettlePath ends the address of a branch that is known only from a participant's barrier.
const SettlePath = "/lockstep/settle"

// RebuiltLabel marks a transaction that was rebuilt from its participants. Its value is "true".
const RebuiltLabel = "lockstep.rebuilt"

// RebuiltEpochLabel has the epoch of the owner that has rebuilt a transaction. Unlike State.Epoch, it stays when the slot moves.
const RebuiltEpochLabel = "lockstep.rebuilt_epoch"

// OperatorLabel marks an abort that an operator has decided. A failed region may still have committed the transaction. Its value is "true".
const OperatorLabel = "lockstep.aborted_by_operator"

// ReplayLabel, with any value, makes an Execute answer "committed" only when every region has posted every replicated branch.
const ReplayLabel = "lockstep.replay"

// EpochLabel has the epoch in which a client has read the gid's slot. An Execute or Prepare with it starts no transaction in a later epoch,
// because a failover may have lost what the client has read. The label is not stored.
const EpochLabel = "lockstep.epoch"

// ownLabels are set only by the coordinator, because its decisions depend on them.
var ownLabels = []string{BalancedLabel, ClientHoldsLabel, ProvenLabel, RebuiltEpochLabel, RestoredLabel, rejectedLabel, resolvedLabel}

// admitLabels checks the labels of a new transaction. It applies EpochLabel, and returns the others.
func (w *work) admitLabels(labels map[string]string) (map[string]string, error) {
	for _, name := range ownLabels {
		if _, isSet := labels[name]; isSet {
			return nil, w.s.refuse(CodeInvalid, "labels: only the coordinator sets %s", name)
		}
	}
	// A client may take the labels of an aborted attempt for its next one. The engine has applied HomesLabel.
	for _, name := range []string{CauseLabel, HomesLabel} {
		if _, isSet := labels[name]; isSet {
			labels = maps.Clone(labels)
			delete(labels, name)
		}
	}
	text, isSet := labels[EpochLabel]
	if !isSet {
		return labels, nil
	}
	epoch, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil:
		return nil, w.s.refuse(CodeInvalid, "labels: %s must be an integer", EpochLabel)
	case epoch < int64(w.epoch):
		return nil, w.s.refuse(CodeStaleEpoch, "its slot has moved since epoch %d, so nothing was started; read the accounts again", epoch)
	case len(labels) == 1:
		return nil, nil
	}
	others := maps.Clone(labels)
	delete(others, EpochLabel)
	return others, nil
}

// reconstructed reports whether the transaction was rebuilt from its participants, and knows its branches only by their ids.
func (s *State) reconstructed() bool {
	return s.Digest == "" && slices.ContainsFunc(s.Branches, func(b Branch) bool { return strings.HasSuffix(b.Confirm, SettlePath) })
}

// IsRebuiltInDoubt reports whether a failover has rebuilt the transaction from its tries, and nothing has decided it yet.
func (s *State) IsRebuiltInDoubt() bool {
	return s.InDoubt && s.Labels[RebuiltEpochLabel] != "" && s.reconstructed()
}

// AbortWithheld reports whether the transaction failed here but is in doubt, because a failed region may have committed it.
// Reason then says why it failed.
func (s *State) AbortWithheld() bool { return s.InDoubt && s.Reason != "" }

// InDoubtError returns the answer for clients that wait for a transaction in doubt.
func (s *State) InDoubtError() error { return s.refuseDoubt("decided") }

// mayBeDecidedElsewhere reports whether an undecided transaction may repeat one whose decision was not replicated.
// A global decision would be in the arbiter.
func (w *work) mayBeDecidedElsewhere() bool {
	return w.recovering && (w.s.Mode == ModeTCC || w.s.Mode == ModeSaga) && w.s.Opt.Durability == Regional
}

// giveUp ends phase one without proof that the transaction was never committed.
func (w *work) giveUp(reason string) {
	switch {
	case !w.mayBeDecidedElsewhere():
		w.decide(false, reason)
	case !w.s.InDoubt:
		w.completeCause(false)
		w.s.InDoubt, w.s.Reason = true, cmp.Or(reason, "its client aborted it")
		w.touch()
		w.emit(Save{})
	}
}
