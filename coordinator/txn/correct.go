package txn

// Correct is an operator's change to the calls that a decided transaction still owes. The decision itself stays.
// The transaction must be stopped, so that the operator has seen a state that no call changes. Correct resumes it.
//
// Without addresses, it also aborts an undecided saga, which no client can abort and which may have no timeout.
type Correct struct {
	At    int64
	Epoch uint64
	// Addresses has the new address of each branch's confirm or cancel. An empty one voids the call: nobody sends it again.
	Addresses map[BranchID]string
	// Recovering: see Tick.
	Recovering bool
}

func (Correct) isEvent() {}

// IsVoid reports whether an operator has voided branch i's confirm or cancel.
func (s *State) IsVoid(i int) bool { return s.Branches[i].Replaced != "" && s.SecondURL(i) == "" }

// ReplaceSecondURL changes the address of branch i's call after the decision, and keeps the decided one in Replaced.
func (s *State) ReplaceSecondURL(i int, address string) {
	b := &s.Branches[i]
	second := &b.Cancel
	if s.Phase.Commit() {
		second = &b.Confirm
	}
	if b.Replaced == "" {
		b.Replaced = *second
	}
	*second = address
}

// AsDecided returns branch i with the address that the decision has, whatever an operator has changed since.
func (s *State) AsDecided(i int) *Branch {
	if s.Branches[i].Replaced == "" {
		return &s.Branches[i]
	}
	decided := State{Phase: s.Phase, Branches: []Branch{s.Branches[i]}}
	decided.ReplaceSecondURL(0, s.Branches[i].Replaced)
	return &decided.Branches[0]
}

func (w *work) correct(e Correct) error {
	switch {
	case w.s.Phase == PhaseNone:
		return w.s.refuse(CodeNotFound, "no such transaction")
	case w.s.Mode == ModeSaga && !w.s.Phase.Decided() && w.s.Stopped && len(e.Addresses) == 0:
		w.s.Stopped = false
		w.giveUp("operator: the saga was ended with lockstep tx end")
		return nil
	case !w.s.Phase.Decided() || w.s.Phase.Finished() || !w.s.Stopped:
		return w.s.refuse(CodePhase, "it is %s; only a decided transaction that is stopped can be corrected", w.s.Phase)
	}
	for id, address := range e.Addresses {
		switch i := w.s.branch(id); {
		case i < 0:
			return w.s.refuse(CodeInvalid, "it has no branch %q", string(id))
		case w.s.SecondURL(i) == "" && address != "":
			return w.s.refuse(CodePhase, "branch %q has no call to correct", string(id))
		case w.s.Branches[i].Two.Status == OpDone && address == "":
			return w.s.refuse(CodePhase, "branch %q has answered its call, so it cannot be voided", string(id))
		}
	}
	w.own()
	for id, address := range e.Addresses {
		i := w.s.branch(id)
		if address != w.s.SecondURL(i) {
			w.s.ReplaceSecondURL(i, address)
		}
		if two := &w.s.Branches[i].Two; address == "" {
			two.Status = OpSkipped
			two.InFlight = false
		}
	}
	return w.retry()
}
