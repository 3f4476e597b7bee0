package replicated_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/history"
)

// compact compacts what ended before a time from now.
func (s *site) compact(from time.Duration) error {
	for {
		done, err := history.Ask[history.Progress](s.t.Context(), s.history, history.DoCompact, history.Compaction{BeforeMillis: time.Now().Add(from).UnixMilli()})
		if err != nil || !done.More {
			return err
		}
	}
}

func TestACompactedBranchNeverRunsAgain(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		must(t, west.accounts.Compact(t.Context())) // The regions use both encodings of a record.
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		east.do("cancelled", 1, "try", "cancel")
		east.do("untried", 1, "cancel")
		east.do("open", 10, "try")
		wantRows := func(entries, barrierRows int) {
			t.Helper()
			if e, b := east.count("lockstep_entry"), east.count(east.p.Barrier().Table()); e != entries || b != barrierRows {
				t.Fatalf("%d entries and %d barrier rows, want %d and %d", e, b, entries, barrierRows)
			}
		}
		must(t, east.compact(-time.Hour))
		wantRows(3, 7)
		east.age(450)
		must(t, east.compact(time.Minute))
		must(t, west.compact(time.Minute))
		wantRows(1, 1)

		wantError(t, east.ownTry("paid", 100), 409, "already_committed")
		if cause := barrier.CauseOf(east.ownTry("paid", 100)); cause != "already_committed" {
			t.Errorf("a client would take the cause %q for a refusal", cause)
		}
		wantError(t, east.ownTry("cancelled", 1), 409, "already cancelled")
		wantError(t, east.ownTry("untried", 1), 409, "already cancelled")
		east.do("paid", 100, "apply")
		west.do("paid", 100, "hold", "apply")
		east.want(890, 10, 100)
		west.want(900, 0, 100)

		release := east.releaseLive(200)
		must(t, byDigest(east, west).Complete(t.Context(), []int{annSlot}))
		west.adopt(202, "", release)
		west.do("open", 10, "confirm")
		west.do("recovered", 5, "apply") // Folded entries must not pass for lost ones, which the balance would include.
		west.want(885, 0, 115)
	})
}

func TestACompactedAccountIsRepairedWithItsPostings(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withHistory(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		east.exec("UPDATE credits SET free = 1")
		if err := east.compact(time.Minute); err == nil || !strings.Contains(err.Error(), "altered") {
			t.Fatalf("compacting a drifted account gives %v", err)
		}
		s.wantNone(s.repair())
		for _, at := range []*site{east, west} {
			must(t, at.compact(time.Minute))
			s.wantNone(s.scan())
			for _, damage := range []string{"DELETE FROM lockstep_checkpoint", "UPDATE lockstep_checkpoint SET folds = 7 WHERE id NOT LIKE 'outcomes %'",
				"DELETE FROM lockstep_account", "UPDATE lockstep_account SET checksum = 1", "DELETE FROM credits"} {
				at.exec(damage)
				s.wantNone(s.repair())
				at.want(900, 0, 100)
			}
		}
		// The repairs have left the digests wrong. The first comparison corrects them.
		must(t, catchUp(east, west).Prepare(t.Context(), []int{annSlot}))
		must(t, byDigest(east, west).Prepare(t.Context(), []int{annSlot}))

		east.exec("DELETE FROM lockstep_account")
		east.exec("DELETE FROM credits")
		wantError(t, east.accounts.Open(t.Context(), ann, credits{Free: 1000}), 500, "altered")
	})
}

func TestAReplicaThatLacksACompactedPostingIsDrift(t *testing.T) {
	t.Parallel()
	arbiter, _ := arbitertest.Start(t)
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	east.do("paid", 100, "try", "confirm")
	west.do("paid", 100, "apply")
	east.do("expired", 7, "try", "confirm")
	must(t, east.compact(time.Minute))
	if found := newScanner(t, arbiter, east, west).scan(); len(found) != 1 || found[0].Region != "west" || !strings.Contains(found[0].Text, "already compacted") {
		t.Fatalf("the findings are %+v", found)
	}
}
