package replicated

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

func TestARememberedSetCountsOnlyWhileItMatchesTheRecord(t *testing.T) {
	const old, others, fresh = 1, 20, 300
	s := &store{limits: defaultReadLimits, histories: newHistoryCache()}
	inBatch := func(r record, work func(*account)) {
		a := s.detached(nil, "ann", r)
		a.accounts[a.id] = a
		work(a)
		a.returnSets()
	}
	lacks := func(a *account, fingerprint int64) bool {
		set, err := a.currentSet(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return set.recall(fingerprint).LacksBranch == repeat.Yes
	}
	inBatch(record{Postings: 1, Posted: old}, func(a *account) {
		a.rememberAll([]int64{old})
		if lacks(a, old) || !lacks(a, fresh) {
			t.Error("a current set must lack exactly the postings that the account lacks")
		}
		a.sets[a.id].expected = []int64{fresh} // Its transaction is rolled back.
	})
	inBatch(record{Postings: 2, Posted: old + others}, func(a *account) {
		if lacks(a, others) {
			t.Error("an outdated set has excluded a posting")
		}
		a.rememberAll([]int64{old})
		if lacks(a, others) {
			t.Error("a read that has missed an entry has excluded its posting")
		}
	})
}

func TestASetThatHasForgottenPostingsIsNotComplete(t *testing.T) {
	s := &store{limits: defaultReadLimits, histories: newHistoryCache()}
	a := s.detached(nil, "ann", record{Postings: 1, Posted: 7, Revision: 50})
	a.rememberAll([]int64{7})
	set, now := a.sets[a.id], time.Now()
	set.age(a, now.Add(keepRecentFor))
	a.Revision = 60
	set.age(a, now.Add(2*keepRecentFor))
	if got, want := set.recall(7), (repeat.Memory{LacksBranch: repeat.Yes, Floor: 50}); got != want {
		t.Errorf("the memory is %+v, want %+v", got, want)
	}
}

func TestTheCacheDropsIdleSetsAndBoundsTheSmallOnes(t *testing.T) {
	c := newHistoryCache()
	put := func(id string, isSmall bool) { c.putBack(id, &postingSet{known: fingerprints{}}, isSmall) }
	put("large", false)
	for i := range maxSmallSets + 1 {
		put(fmt.Sprint(i), true)
	}
	if len(c.sets) != 2 {
		t.Fatalf("%d sets are kept, want the large one and the last small one", len(c.sets))
	}
	c.evict(time.Now().Add(keepRecentFor))
	c.evict(time.Now().Add(3 * keepRecentFor))
	if !c.take("large").isEmpty() || c.take(fmt.Sprint(maxSmallSets)).isEmpty() {
		t.Error("only the idle large set should be dropped")
	}
}
