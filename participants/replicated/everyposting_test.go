package replicated_test

import (
	"fmt"
	"log"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// unmarkedRuns equal the calls of a new transaction. Only the delivery goes to a replica.
var unmarkedRuns = map[string][]step{
	"Execute":    {calling("try", func(*barrier.Call) {}), calling("confirm", begunLater)},
	"a client":   {calling("try", byClient), calling("confirm", begunLater)},
	"a delivery": {calling("apply", begunLater)},
}

func (s *site) checkEveryPosting() {
	table := s.table()
	table.CheckEveryPosting = true
	s.startWith(table)
}

func TestOnlyATableWithoutCheckEveryPostingWarns(t *testing.T) {
	s := newSite(t, sqlite, true)
	warns := func(start func()) bool {
		var logged strings.Builder
		original := log.Writer()
		log.SetOutput(&logged)
		start()
		log.SetOutput(original)
		return strings.Contains(logged.String(), "--check-every-posting")
	}
	if without, with := warns(s.start), warns(s.checkEveryPosting); !without || with {
		t.Errorf("warns without the setting: %v; with it: %v", without, with)
	}
}

func TestAnUnmarkedRepeatIsRecognized(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		count := 0
		for size, limit := range map[string][2]int64{"small": {100, 1000}, "read in the call": {0, 1000}, "read in the background": {0, 0}} {
			for _, s := range []*site{east, west} {
				table := s.table()
				table.CheckEveryPosting = size != "small"
				s.startWith(table)
			}
			for name, steps := range unmarkedRuns {
				for _, x := range []exploration{
					{stored: "nothing"},
					{stored: "nothing", lostOthers: 1},
					{stored: "posted", lostEntry: true, lostRows: true},
					{stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1},
				} {
					count++
					x.site, x.home, x.user = east, name != "a delivery", fmt.Sprintf("{%s}case%d", tagOf(annSlot), count)
					if !x.home {
						x.site = west
					}
					if wrong := x.rerun(steps, limit); wrong != "" {
						t.Errorf("%s, %s, %s, others=%d: %s", name, size, x.stored, x.lostOthers, wrong)
					}
				}
			}
		}
	})
}

func TestCheckEveryPostingCountsALargeGroup(t *testing.T) {
	for name, steps := range map[string][]step{
		"Execute":    unmarkedRuns["Execute"],
		"a delivery": unmarkedRuns["a delivery"],
		"a rerun":    {calling("try", inRecovery), calling("confirm", func(c *barrier.Call) { inRecovery(c); begunLater(c) })},
	} {
		t.Run(name, func(t *testing.T) {
			withReplacedRows(t, func(t *testing.T, east, west *site) {
				x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: name != "a delivery", stored: "posted"}
				if !x.home {
					x.site = west
				}
				x.checkEveryPosting()
				restore := x.loseOutcome()
				x.accounts.SetReadLimits(100, 0, 0)
				var err error
				for _, send := range steps {
					must(t, err)
					err = send(x)
				}
				if err == nil || x.balance().Spent != withPosting.Spent || !x.isStopped() {
					t.Fatalf("the account has %+v; error: %v", x.balance(), err)
				}
				restore()
				if x.home {
					x.void()
				}
				x.run("new", 0, "try", "confirm")
				if x.balance() != withPosting || x.isStopped() {
					t.Errorf("after the restore, the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
				}
			})
		})
	}
}
