package txn

// This file lets an abort end although a branch names a participant that does not exist.
//
// Branch.Unsent is stored with the begin and with the decision, so it survives a crash or a failover that loses the counts of attempts.
// While it is set, the forward call only resolves its address. The first call that is sent follows the save that clears it.

// allowSending clears Branch.Unsent once the address resolves. After the decision no forward call follows, so the mark stays true.
func (w *work) allowSending(b *Branch, e Reply) {
	if b.Unsent && !e.Unsent && !w.s.Phase.Decided() {
		b.Unsent = false
		w.touch()
		w.emit(Save{})
	}
}

// wasNeverSent reports whether this record shows that the forward call was never sent. Without Branch.Unsent, the call must have
// failed, and every time because its participant was not registered.
//
// A crash can forget a later attempt of such a call, and another region may have run a copy of the request.
// A cancel is therefore skipped only if the participant is still not registered when that cancel is due.
func (b *Branch) wasNeverSent() bool {
	return b.One.Status == OpPending && (b.Unsent || b.One.Attempts == 0 && b.One.Fails > 0)
}
