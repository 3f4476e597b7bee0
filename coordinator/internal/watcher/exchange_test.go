package watcher

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestARoundOutlivesALostWrite(t *testing.T) {
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		// answers has each attempt's delay. A negative one is a refusal, and a missing one is lost.
		answers map[int32]time.Duration
		took    time.Duration
		want    error
	}{
		"prompt":      {answers: map[int32]time.Duration{1: time.Millisecond}, took: time.Millisecond},
		"lost":        {answers: map[int32]time.Duration{2: time.Millisecond}, took: repeatAfter + time.Millisecond},
		"slow":        {answers: map[int32]time.Duration{1: 1200 * time.Millisecond, 2: -1}, took: 1200 * time.Millisecond},
		"refused":     {answers: map[int32]time.Duration{1: -1}, want: refused},
		"no majority": {took: roundTimeout, want: context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), roundTimeout)
			defer cancel()
			var attempts atomic.Int32
			began := time.Now()
			_, err := firstAnswer(ctx, repeatAfter, func(ctx context.Context) (bool, error) {
				wait, isAnswered := c.answers[attempts.Add(1)]
				if !isAnswered {
					<-ctx.Done()
					return false, ctx.Err()
				}
				if wait < 0 {
					return false, refused
				}
				time.Sleep(wait)
				return true, nil
			})
			if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, c.want, c.took)
			}
		})
	}
}
