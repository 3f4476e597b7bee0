package replicated_test

import (
	"context"
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// rebuiltJournal has the transaction "paid" as a failover rebuilds it, without a payload.
type rebuiltJournal struct{ paidJournal }

func (j rebuiltJournal) Get(ctx context.Context, region, path string) ([]byte, error) {
	if !strings.HasPrefix(path, "/v1/drift/finished") {
		return j.paidJournal.Get(ctx, region, path)
	}
	return json.Marshal(reconcile.FinishedAnswer{List: []reconcile.Finished{{Gid: "paid", Slot: slot.Of("paid"), Commit: true, Applied: true, At: 1,
		Branches: []reconcile.FinishedBranch{{ID: "01", URL: "lockstep://credits" + protocol.Settle, Account: ann, Payload: []byte("{}")}}}}})
}

// scanTwoAmounts scans after each region has posted the branch of "paid" with its own amount.
func scanTwoAmounts(t *testing.T, gid string, inEast, inWest int64) (*reconcile.Report, scanner) {
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	if gid != "paid" {
		east.do("paid", 1, "try", "confirm")
		west.do("paid", 1, "apply")
	}
	east.do(gid, inEast, "try", "confirm")
	west.do(gid, inWest, "apply")
	arbiter, _ := arbitertest.Start(t)
	s := newScanner(t, arbiter, east, west)
	s.r.Ask, s.r.AwaitReplicas = rebuiltJournal{paidJournal{101}}, time.Nanosecond
	report, err := s.r.Detect(t.Context(), 0, math.MaxInt64/2)
	must(t, err)
	if skipped := strings.Join(report.Skipped, "\n"); strings.Contains(skipped, "participant recover") {
		t.Errorf("the scan advises overwriting a region: %s", skipped)
	}
	return report, s
}

func TestAScanNamesBothAmountsOfARebuiltBranch(t *testing.T) {
	t.Parallel()
	report, s := scanTwoAmounts(t, "paid", 9, 215)
	found, err := reconcile.Save(t.Context(), s.arbiter, report.Findings, time.Now())
	must(t, err)
	if len(found) != 2 || len(reconcile.Plan(found)) > 0 {
		t.Fatalf("want one finding without a repair in each region: %+v", found)
	}
	for _, f := range found {
		namesBoth := strings.Contains(f.Text, " by 9 ") && strings.Contains(f.Text, " by 215 ")
		if f.Gid != "paid" || f.Branch != "01" || f.Account != ann || !namesBoth || len(f.Differences) != 1 {
			t.Errorf("the finding is %+v", f)
		}
		err := s.r.Decide(t.Context(), s.arbiter, &f, reconcile.Decision{What: "confirm", Reason: "the client's receipt has 9"})
		if isReplica := f.Region == "west"; (err == nil) != isReplica {
			t.Errorf("the repair in %s: %v", f.Region, err)
		}
	}
	report, err = s.r.Detect(t.Context(), 0, math.MaxInt64/2)
	must(t, err)
	if skipped := strings.Join(report.Skipped, "\n"); len(report.Findings) > 0 || strings.Contains(skipped, "credits") {
		t.Errorf("after the repair, the scan has %+v and %q", report.Findings, skipped)
	}
}

func TestAScanChoosesNoRegionWhenOlderPostingsDiffer(t *testing.T) {
	t.Parallel()
	report, _ := scanTwoAmounts(t, "open", 9, 215)
	if skipped := strings.Join(report.Skipped, "\n"); !strings.Contains(skipped, ann+" has 2 postings in both, but not the same") {
		t.Errorf("the scan reports %q", skipped)
	}
}
