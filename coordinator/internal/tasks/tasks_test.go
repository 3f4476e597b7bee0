package tasks

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
)

func TestOnlyACompletedRoundIsASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var runner Runner
		var g errgroup.Group
		began := time.Now().UnixMilli()
		runner.Start(ctx, &g, prometheus.NewRegistry(), []Task{
			{Name: "fails later", Run: Loop(func(ctx context.Context) {
				RoundEnded(ctx, nil)
				time.Sleep(time.Second)
				RoundEnded(ctx, errors.New("no answer"))
			})},
			{Name: "hangs", Run: Loop(func(ctx context.Context) { <-ctx.Done(); RoundEnded(ctx, nil) })},
			{Name: "on demand", Run: Loop(func(ctx context.Context) { <-ctx.Done() }), HasNoRounds: true},
		})
		err := g.Wait()
		if got := runner.LastSuccessMillis(); err != nil || !maps.Equal(got, map[string]int64{"fails later": began, "hangs": 0}) {
			t.Errorf("the last successes are %v: %v", got, err)
		}
	})
}

func TestTwoTasksCannotShareAName(t *testing.T) {
	t.Parallel()
	var g errgroup.Group
	task := Task{Name: "twice", Run: func(context.Context) error { return nil }}
	new(Runner).Start(t.Context(), &g, prometheus.NewRegistry(), []Task{task, task})
	if _, isDuplicate := errors.AsType[prometheus.AlreadyRegisteredError](g.Wait()); !isDuplicate {
		t.Error("both tasks were started")
	}
}
