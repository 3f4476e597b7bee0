package fault

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

func TestAKillWaitsForACommitThatOnlyItsRegionHas(t *testing.T) {
	own := history.Op{Kind: history.Commit, Region: "east", From: "a1", Gid: "{a1}-1"}
	for name, c := range map[string]struct {
		change func(*history.Op)
		value  history.Value
		busy   string
		want   bool
	}{
		"its own commit":               {func(*history.Op) {}, history.Committed, "east", true},
		"an abort":                     {func(*history.Op) {}, history.Aborted, "east", false},
		"no request in flight there":   {func(*history.Op) {}, history.Committed, "west", false},
		"another region's commit":      {func(op *history.Op) { op.Region = "west" }, history.Committed, "east", false},
		"a commit that others have":    {func(op *history.Op) { op.Global = true }, history.Committed, "east", false},
		"a commit in a different slot": {func(op *history.Op) { op.Gid = "{b1}-1" }, history.Committed, "east", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := history.New()
				log.End(log.Begin(own), history.OK, history.Committed, nil) // An earlier commit does not count.
				log.Begin(history.Op{Kind: history.Execute, Region: c.busy})
				op := own
				c.change(&op)
				time.AfterFunc(time.Second, func() { log.End(log.Begin(op), history.OK, c.value, nil) })
				if got := awaitCommit(t.Context(), log, "east", 3*time.Second); got != c.want {
					t.Errorf("got %v, want %v", got, c.want)
				}
			})
		})
	}
}
