package replicated

import "testing"

func TestARememberedSetCountsOnlyWhileItMatchesTheRecord(t *testing.T) {
	old, others, fresh := entry{Gid: "old"}, entry{Gid: "another process's"}, entry{Gid: "fresh"}
	s := &store{limits: defaultReadLimits}
	a := s.detached(nil, "ann", record{Postings: 1, Posted: old.fingerprint()})
	s.smallSets.put("ann", []int64{old.fingerprint()})
	if s.smallSets.excludes(a, old) || !s.smallSets.excludes(a, fresh) {
		t.Error("a current set must exclude exactly the postings that it lacks")
	}
	s.smallSets.add(a, fresh.fingerprint()) // Its transaction is rolled back.
	a.Postings, a.Posted = 2, a.Posted+others.fingerprint()
	if s.smallSets.excludes(a, others) {
		t.Error("an outdated set has excluded a posting")
	}
}
