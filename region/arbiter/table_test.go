package arbiter_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestAWatchReportsAChangeDuringItsFirstCall(t *testing.T) {
	a, _ := arbitertest.Start(t)
	ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
	defer stop()
	calls := 0
	a.Watch(ctx, "table", func() {
		if calls++; calls > 1 {
			stop()
		} else if _, err := a.PutAll(ctx, arbiter.In{Table: "table", Key: "key", Value: []byte("value")}); err != nil {
			t.Error(err)
		}
	})
	if calls < 2 {
		t.Error("the change was never reported")
	}
}
