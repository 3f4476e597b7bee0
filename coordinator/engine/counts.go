package engine

// troubled counts, in one pass, the transactions that are stuck and those that are in doubt.
func (c *Core) troubled() (stuck, inDoubt int) {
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
		}
	}
	return stuck, inDoubt
}
