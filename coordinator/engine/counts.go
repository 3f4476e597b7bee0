package engine

// troubled counts, in one pass, the transactions that are stuck and those that are in doubt, and summarizes those for the status.
func (c *Core) troubled(at int64) (stuck, inDoubt int, summary StuckSummary) {
	summary.Slots, summary.FinishedToMillis = len(c.Ready()), at
	for _, hs := range c.slots {
		if hs == nil {
			continue
		}
		for _, e := range hs.txs {
			if e.tx.State.MaxFails() >= StuckFails {
				stuck++
			}
			if e.tx.State.InDoubt {
				inDoubt++
			}
			summary.add(&e.tx.State, at)
		}
	}
	summary.Oldest = oldestStuck(summary.Oldest)
	return stuck, inDoubt, summary
}
