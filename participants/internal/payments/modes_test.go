package payments

import (
	"sync"
	"testing"
	"time"
)

func TestAFreshServiceLeavesNoAbortedTransaction(t *testing.T) {
	newJoined(t, func(f *joinedFixture) {
		f.formats = map[string]uint32{"payments": 5, "gateway": 2}
		f.commitDelay = 50 * time.Millisecond
		var jobs sync.WaitGroup
		for range 3 {
			jobs.Go(func() {
				if j, err := f.joined(t.Context()); j == nil || err != nil {
					t.Errorf("the service has not joined: %v", err)
				}
			})
		}
		jobs.Wait()
		f.commitDelay = 0
		for gid, state := range f.states {
			if !state.Committed() {
				t.Errorf("%s was aborted: %s", gid, state.Reason)
			}
		}
	})
}
