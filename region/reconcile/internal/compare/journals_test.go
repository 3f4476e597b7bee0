package compare

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

func TestARowThatNoRegionCanDecodeIsAFinding(t *testing.T) {
	p := drifttest.NewPair(t, 10, 0)
	gid := p.Rows[2].Gid
	const set = "UPDATE lockstep_journal SET closed = ? WHERE gid = ?"
	p.East.Behind(set, []byte("?"), []byte(gid))
	p.West.Behind(set, []byte("?"), []byte(gid))
	summary := func() (out []string) {
		for _, f := range scanAll(p).Findings {
			out = append(out, fmt.Sprint(f.Class, " ", f.Region, " ", f.Gid, " ", f.Repair != ""))
		}
		return out
	}
	if got, want := summary(), []string{"D20 east " + string(gid) + " false", "D20 west " + string(gid) + " false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	p.East.Behind(set, p.Rows[2].Closed, []byte(gid))
	if got, want := summary(), []string{"D20 west " + string(gid) + " true"}; !slices.Equal(got, want) {
		t.Errorf("with one intact copy: got %q, want %q", got, want)
	}
}

func TestAReportKnowsHowLongTransactionsHaveBeenInFlight(t *testing.T) {
	if oldest, ok := scanAll(drifttest.NewPair(t, 10, 0)).OldestInFlight(); ok {
		t.Errorf("without lag: %v", oldest)
	}
	p := drifttest.NewPair(t, 10, 3)
	if oldest, ok := scanAll(p).OldestInFlight(); !ok || oldest.UnixMilli() != p.Rows[7].FinishedAt {
		t.Errorf("got %v and %t, want %d", oldest.UnixMilli(), ok, p.Rows[7].FinishedAt)
	}
}

func TestARowThatOnlyOneRegionHasTrimmedIsNoDrift(t *testing.T) {
	p := drifttest.NewPair(t, 3, 0)
	p.West.Mux = drifttest.NewMux(&serve.Served{Journal: p.West.Journal, Index: 2, Bodies: time.Hour})
	p.TrimWest(p.Rows[2].FinishedAt + 1)
	f, err := newScanner(p).differ(t.Context(), &Report{}, nil, "east", "west", string(p.Rows[0].Gid))
	if err != nil || f != nil {
		t.Fatalf("a row that was trimmed: %+v, %v", f, err)
	}
}

func TestARegionWhoseHeadsAreUnknownIsNotReportedAsStalled(t *testing.T) {
	p := drifttest.NewPair(t, 10, 0)
	p.West.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(p.Rows[2].Gid))
	scanner := newScanner(p)
	scanner.StaleAfter = time.Second
	healthy := p.West.Mux
	p.West.Mux = http.NewServeMux() // The link heals just after the scan's first request.
	p.West.Mux.Handle("/", healthy)
	p.West.Mux.Handle("/v1/drift/heads", http.NotFoundHandler())
	rep, err := scanner.Detect(t.Context(), drifttest.Base, drifttest.Base+time.Hour.Milliseconds())
	if err != nil {
		t.Fatal(err)
	}
	if _, isDeferred := rep.OldestInFlight(); len(rep.Findings) > 0 || len(rep.Skipped) == 0 || !isDeferred {
		t.Errorf("without heads: findings %+v, skipped %q, deferred %t", rep.Findings, rep.Skipped, isDeferred)
	}
	p.West.Mux = healthy
	if found := scanAll(p).Findings; len(found) != 1 || found[0].Class != findings.EventMissing {
		t.Errorf("with heads: %+v", found)
	}
}
