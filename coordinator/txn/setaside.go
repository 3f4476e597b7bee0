package txn

// This file sets aside a message that its receiver keeps rejecting.
//
// The message stays pending, so its transaction stays open. That has two effects on which money depends. Every handover and
// failover carries the message, so it is never lost. And the transaction keeps its slot's retention low watermark down,
// so a receiver with a barrier still recognizes the message when an operator sends it again, however late.

// MessageRejectionsMax is how many rejections set a message aside.
const MessageRejectionsMax = 5

// IsSetAside reports whether the branch is a message that is not sent again until a Retry.
func (b *Branch) IsSetAside() bool {
	return b.Two.Status == OpPending && b.Two.Rejections >= MessageRejectionsMax
}

// HasSetAside reports whether one of the transaction's messages is set aside.
func (s *State) HasSetAside() bool {
	for i := range s.Branches {
		if s.Branches[i].IsSetAside() {
			return true
		}
	}
	return false
}

// countRejection counts the answers with which a receiver has called a message invalid. Other failures do not reset the count.
func (b *Branch) countRejection(e Reply) {
	switch {
	case e.Outcome == Done:
		b.Two.Rejections = 0
	case e.Rejected && b.Message:
		b.Two.Rejections++
	}
}

// resumeMessages gives each message that is set aside a new series of attempts.
func (w *work) resumeMessages() {
	w.own()
	for i := range w.s.Branches {
		if b := &w.s.Branches[i]; b.IsSetAside() {
			b.Two.Rejections, b.Two.Fails = 0, 0
		}
	}
}
