package core

// Index has the columns that are derived from an account's id and state.
type Index struct {
	Kind, Ref, Owner, PaymentState string
	// DueMS is when the order's next follow-up is due, or 0 if it has none.
	DueMS int64
	// KeyHash finds the order from the key in its stamp.
	KeyHash int64
}

// IndexOf derives the columns.
func IndexOf(id string, a Account) (x Index) {
	if x.Kind, x.Ref, x.Owner = SplitID(id); x.Kind != KindOrder {
		return x
	}
	x.KeyHash = KeyHash(a.indexedStamp().stampedKey())
	x.PaymentState = string(a.paymentState())
	for _, f := range a.FollowUps() {
		x.DueMS = earliest(x.DueMS, f.dueMS)
	}
	if len(a.missingReceipts()) > 0 {
		x.DueMS = immediately
	}
	return x
}
