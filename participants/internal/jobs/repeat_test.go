package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheProgressOfALongStepEndsAnEarlierFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		began, steps := time.Now(), 0
		var reports []string
		Repeat(ctx, func(ctx context.Context) (time.Duration, error) {
			Progress(ctx)
			if steps++; steps < 3 {
				return time.Second, errors.New("down")
			}
			time.Sleep(time.Minute)
			Progress(ctx)
			time.Sleep(time.Hour)
			stop()
			return time.Second, nil
		}, func(err error) { reports = append(reports, fmt.Sprint(time.Since(began), " ", err)) })

		if want := []string{"0s down", "1s down", "1m2s <nil>", "1h1m2s <nil>"}; !slices.Equal(reports, want) {
			t.Errorf("the reports are %q, want %q", reports, want)
		}
	})
}
