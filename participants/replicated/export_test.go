package replicated

// SetReadLimits lets a few postings make an account large; see readLimits.
func (a *Accounts[S]) SetReadLimits(small, inCall, remembered int64) {
	a.store.limits = readLimits{small, inCall, remembered}
}
