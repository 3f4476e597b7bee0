package branch_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

func TestASlowBatchShrinksTheNextOnesUntilTheyAreFast(t *testing.T) {
	inBubble(t, branch.Options{BatchMax: 128}, func(t *testing.T, c *caller) {
		// The first request fills a batch and hangs in it. The second one queues behind it.
		done := make(chan struct{})
		send := func(prefix, firstSays string, calls int) {
			members := []*batchpb.BranchCall{member(prefix, "try", firstSays)}
			for i := range calls - 1 {
				members = append(members, member(fmt.Sprint(prefix, i), "try", ""))
			}
			c.k.direct(t, members...)
			done <- struct{}{}
		}
		go send("slow", "hang", 128)
		synctest.Wait()
		go send("queued", "", 256)
		time.Sleep(2 * time.Second)
		c.k.release()
		<-done
		<-done
		if n := c.k.txs.Load(); n != 4 {
			t.Errorf("the calls took %d transactions, want 4, of 128, 64, 128 and 64 calls", n)
		}
	})
}
