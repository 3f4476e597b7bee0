package replicated_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// journalOf stands in for coordinators that have finished some transactions.
type journalOf struct {
	paidJournal
	finished []reconcile.Finished
}

func (j *journalOf) add(gid, branch, confirm string, applied bool) {
	j.finished = append(j.finished, reconcile.Finished{Gid: gid, Slot: slot.Of(gid), Commit: true, Applied: applied, At: 1,
		Branches: []reconcile.FinishedBranch{{ID: branch, URL: confirm, Account: ann, Payload: payload(100)}}})
}

func (j *journalOf) Get(ctx context.Context, region, path string) ([]byte, error) {
	switch {
	case strings.HasPrefix(path, "/v1/drift/finished"):
		return json.Marshal(reconcile.FinishedAnswer{List: j.finished})
	case strings.HasPrefix(path, "/v1/drift/row"):
		return []byte(`{"sound":true,"row":{"Phase":5,"FinishedAt":1,"Finish":{"Seq":1}}}`), nil
	}
	return j.paidJournal.Get(ctx, region, path)
}

func (j *journalOf) Post(_ context.Context, _, path string, _ []byte) ([]byte, error) {
	answer := map[string]any{}
	for _, tx := range j.finished {
		if answer[tx.Gid] = "finished"; path == "/v1/drift/branches" {
			answer[tx.Gid] = tx.Branches
		}
	}
	return json.Marshal(answer)
}

func TestAPostingThatNoRecordNamesIsAFindingAndLagIsNone(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		const registered, otherHost = "lockstep://credits/spend/confirm", "http://another-name/spend/confirm"
		west.open(1000)
		journal := &journalOf{}
		journal.add("other host", "01", otherHost, true)
		journal.add("other branch", "02", "lockstep://elsewhere/spend/confirm", true)
		journal.add("lagging", "01", registered, false)
		journal.add("not applied yet", "01", otherHost, false)
		for _, tx := range journal.finished {
			east.do(tx.Gid, 100, "try", "confirm")
		}
		arbiter, _ := arbitertest.Start(t)
		s := newScanner(t, arbiter, east, west)
		s.r.Ask = journal
		found := s.detect(0).Findings
		s.wantFindings(found, "west "+ann+"other host", "west "+ann+"other branch")
		found, err := reconcile.Save(t.Context(), s.arbiter, found, time.Now())
		must(t, err)
		if !found[0].MakesUnusable() {
			t.Error("a failover would promote the replica without blocking the account")
		}

		west.do("other host", 100, "apply")
		s.wantFindings(s.detect(0).Findings, "west "+ann+"other branch")
		ended, err := s.r.Ended(t.Context(), s.arbiter, time.Now())
		must(t, err)
		s.wantFindings(ended, "west "+ann+"other host")
	})
}

func TestAnUnreplicatedFindingClosesOnlyWhenNoAccountIncludesItsPosting(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		west.open(1000)
		journal := &journalOf{}
		journal.add("altered", "01", "lockstep://credits/spend/confirm", true)
		journal.add("stray", "02", "lockstep://elsewhere/spend/confirm", true)
		arbiter, _ := arbitertest.Start(t)
		s := newScanner(t, arbiter, east, west)
		s.r.Ask = journal
		wantUnresolved := func(want ...string) {
			t.Helper()
			_, err := reconcile.Save(t.Context(), arbiter, s.detect(0).Findings, time.Now())
			must(t, err)
			_, err = s.r.Ended(t.Context(), arbiter, time.Now())
			must(t, err)
			all, err := reconcile.List(t.Context(), arbiter)
			must(t, err)
			s.wantFindings(slices.DeleteFunc(all, func(f reconcile.Finding) bool { return f.Class != reconcile.Unreplicated || !f.Stands() }), want...)
		}

		east.do("altered", 100, "try", "confirm")
		west.do("altered", 100, "apply")
		east.exec("UPDATE lockstep_entry SET branch_id = '~'")
		wantUnresolved("west " + ann + "altered")
		east.exec("UPDATE lockstep_entry SET branch_id = '01'")
		wantUnresolved()

		// This stands for a database that is rebuilt without a posting of the record.
		journal.add("lost", "01", "lockstep://credits/spend/confirm", true)
		lost := &journal.finished[len(journal.finished)-1]
		lost.Branches = append(lost.Branches, reconcile.FinishedBranch{ID: "02", URL: "http://another-name/spend/confirm"})
		east.do("lost", 100, "try", "confirm")
		west.do("lost", 100, "apply")
		east.exec("UPDATE lockstep_entry SET branch_id = '02' WHERE gid = 'lost'")
		wantUnresolved("west " + ann + "lost")
		east.exec("UPDATE lockstep_entry SET branch_id = '01'")
		wantUnresolved("west " + ann + "lost")

		east.do("stray", 100, "try", "confirm")
		wantUnresolved("west "+ann+"lost", "west "+ann+"stray")
		east.exec("DELETE FROM lockstep_entry WHERE gid = 'stray'")
		east.exec("DELETE FROM " + east.p.Barrier().Table() + " WHERE gid = 'stray'")
		wantUnresolved("west "+ann+"lost", "west "+ann+"stray")
	})
}

func TestRepairCancelReportsOnlyWhatItHasDone(t *testing.T) {
	t.Parallel()
	compact := func(s *site) {
		s.age(450)
		must(s.t, s.compact(time.Minute))
	}
	for name, c := range map[string]struct {
		hasCompacted bool
		afterScan    func(east, west *site)
		failure      string
		spent        int64
	}{
		"an intact replica":       {spent: 1},
		"other compacted entries": {hasCompacted: true, spent: 1},
		"a lagging replica":       {true, func(east, _ *site) { east.do("late", 0, "try", "confirm") }, "still includes it", 101},
		"a compacted posting":     {false, func(_, west *site) { compact(west) }, "is compacted", 101},
		"a posting at the home":   {false, func(east, _ *site) { east.do("stray", 100, "apply") }, "has the posting by now", 101},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, east, west *site) {
				journal := &journalOf{}
				journal.add("stray", "02", "lockstep://elsewhere/spend/confirm", true)
				east.do("old", 1, "try", "confirm")
				west.do("old", 1, "apply")
				if c.hasCompacted {
					compact(east)
					compact(west)
				}
				west.do("stray", 100, "apply")
				arbiter, _ := arbitertest.Start(t)
				s := newScanner(t, arbiter, east, west)
				s.r.Ask = journal
				found, err := reconcile.Save(t.Context(), arbiter, s.detect(0).Findings, time.Now())
				must(t, err)
				found = slices.DeleteFunc(found, func(f reconcile.Finding) bool { return f.Class != reconcile.Unreplicated })
				s.wantFindings(found, "east "+ann+"stray")
				if c.afterScan != nil {
					c.afterScan(east, west)
				}

				decide := func() error {
					return s.r.Decide(t.Context(), arbiter, &found[0], reconcile.Decision{What: reconcile.Cancel})
				}
				err = decide()
				if isDone := c.failure == ""; (err == nil) != isDone || (found[0].Status == reconcile.Repaired) != isDone || !strings.Contains(found[0].Outcome, c.failure) {
					t.Fatalf("the finding is %s: %s", found[0].Status, found[0].Outcome)
				}
				west.want(1000-c.spent, 0, c.spent)
				if c.hasCompacted && err != nil {
					west.do("late", 0, "apply")
					must(t, decide())
					west.want(999, 0, 1)
				}
			})
		})
	}
}
