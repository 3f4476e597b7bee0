package txn

// wasNeverSent reports whether a call has failed, and every time because its participant was not registered.
//
// A crash can forget a later attempt that was sent. A cancel is therefore skipped only if the participant is still not
// registered when that cancel is due.
func (op *OpState) wasNeverSent() bool {
	return op.Status == OpPending && op.Attempts == 0 && op.Fails > 0
}
