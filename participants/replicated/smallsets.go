package replicated

import (
	"slices"
	"sync"
)

// This file saves reading a small account's whole history for each posting.
//
// A process remembers the fingerprints that it has read or posted. If their number and sum are those of the locked record, they are
// exactly the postings that the state includes, whatever has happened to the rows since. So a call with another fingerprint is
// no repeat. In any other case, such as after a rollback or another process's posting, the history is read again.

// maxSmallSets bounds the memory at about 20 MB.
const maxSmallSets = 20_000

// smallSets is safe for concurrent use, and its zero value is empty.
type smallSets struct {
	mu        sync.Mutex
	byAccount map[string][]int64
}

// excludes reports whether a locked account has provably not posted an entry.
func (c *smallSets) excludes(a *account, e entry) bool {
	fingerprint := e.fingerprint()
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.byAccount[a.id]
	isCurrent := !a.Unverified && int64(len(known)) == a.Postings && sumOf(known) == a.Posted
	return isCurrent && !slices.Contains(known, fingerprint)
}

func (c *smallSets) put(id string, known []int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byAccount == nil || len(c.byAccount) >= maxSmallSets {
		c.byAccount = map[string][]int64{}
	}
	c.byAccount[id] = known
}

// add follows a posting.
func (c *smallSets) add(a *account, fingerprint int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, isKept := c.byAccount[a.id]; isKept && a.isQuickToCheck() {
		c.byAccount[a.id] = append(known, fingerprint)
	} else {
		delete(c.byAccount, a.id)
	}
}

// clearKnownNew sets the sum to 0, which needs no read, for each account at which none of the calls is a repeat.
// A call that is marked as a possible repeat always reads, so that repairs and recoveries notice lost rows.
func (b *batch) clearKnownNew(calls []entry, sums map[string]int64) {
	mustRead := map[string]bool{}
	for _, e := range calls {
		isFirst := e.isFirstConfirm || e.isFirstDelivery
		if sums[e.Account] != 0 && (!isFirst || !b.store.smallSets.excludes(b.accounts[e.Account], e)) {
			mustRead[e.Account] = true
		}
	}
	for id := range sums {
		if !mustRead[id] {
			sums[id] = 0
		}
	}
}
