package availability

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
)

func TestOnlyFailuresBeyondAFaultsReachAreViolations(t *testing.T) {
	attempts := func(n int, outcome history.Outcome, at int64, entry, home string) []history.Op {
		return slices.Repeat([]history.Op{{Region: entry, From: "ann", To: "ann", FromHome: home, ToHome: home, Start: at, End: at + 1, Outcome: outcome}}, n)
	}
	east, link := Reach{Any: []string{"east"}}, Reach{All: []string{"east", "west"}}
	inWest := attempts(5, history.Unknown, 15, "west", "west")
	for name, c := range map[string]struct {
		reach Reach
		ops   []history.Op
		want  int
	}{
		"the other region fails":  {east, inWest, 1},
		"one end of a link fails": {link, inWest, 1},
		"a harmless fault":        {Reach{}, inWest, 1},
		"across the link":         {link, attempts(5, history.Unknown, 15, "west", "east"), 0},
		"entering the region":     {east, attempts(5, history.Unknown, 15, "east", "west"), 0},
		"a failed-over account":   {east, append(attempts(1, history.OK, 1, "west", "east"), inWest...), 0},
		"begun in the region":     {east, append([]history.Op{{Region: "east", Outcome: history.Unknown, Error: "EOF"}}, inWest...), 0},
		"turned away there":       {east, append([]history.Op{{Region: "east", Outcome: history.Unknown, Error: "connection refused"}}, inWest...), 1},
		"never taken over":        {east, append([]history.Op{{Region: "east", Outcome: history.Unknown, End: -int64(takeoverLimit)}}, inWest...), 1},
		"before the fault":        {east, attempts(5, history.Unknown, 1, "west", "west"), 0},
		"refusals":                {east, attempts(5, history.Fail, 15, "west", "west"), 0},
		"a tenth":                 {east, append(attempts(45, history.OK, 15, "west", "west"), inWest...), 1},
		"less than a tenth":       {east, append(attempts(46, history.OK, 15, "west", "west"), inWest...), 0},
	} {
		got := Judge(Trace{Ops: c.ops, Windows: []check.Window{{Injected: 10, Healed: 20}}}, func(string) Reach { return c.reach })
		if got.Count != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
