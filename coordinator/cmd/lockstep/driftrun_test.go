package main

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestDriftRunCountsUnresolvedFindingsOfOtherScans(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	expectClean := func() {
		t.Helper()
		if out := w.must("drift", "run"); strings.Contains(out, "unresolved") || strings.Contains(out, "next:") {
			t.Error(out)
		}
	}
	expectClean()

	old := []reconcile.Finding{{Class: reconcile.PhantomEntry, Region: "east", Account: "ann", Text: "entries without a transaction"}}
	old, err := reconcile.Save(t.Context(), w.arbiter, old, time.Now().Add(-48*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if out := w.must("drift", "run"); !strings.Contains(out, "; 0 findings\nunresolved findings from other scans: 1\nnext: lockstep drift plan") {
		t.Error(out)
	}
	if out := w.must("drift", "run", "-o", "json"); strings.Contains(out, "unresolved") {
		t.Error(out)
	}

	w.must("drift", "decide", old[0].ID, "--accept", "--reason", "booked manually")
	expectClean()
}

// Each region withholds one answer until the other region has been asked too.
func TestDriftRunAsksTheRegionsConcurrently(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	asked := map[string]chan struct{}{"east": make(chan struct{}), "west": make(chan struct{})}
	for region, other := range map[string]string{"east": "west", "west": "east"} {
		front, journal := w.admin[region], http.NewServeMux()
		w.admin[region] = journal
		w.looked(region)
		markAsked := sync.OnceFunc(func() { close(asked[region]) })
		front.Handle("/", journal)
		front.HandleFunc("POST /v1/drift/forgotten", func(rw http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body) // The server notices a closed connection only after the body is read.
			if err != nil {
				t.Error(err)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			markAsked()
			select {
			case <-asked[other]:
			case <-r.Context().Done():
				t.Errorf("the scan waited for %s without asking %s", region, other)
			}
			journal.ServeHTTP(rw, r)
		})
	}
	out := w.must("drift", "run")
	for region, done := range asked {
		select {
		case <-done:
		default:
			t.Errorf("%s was not asked:\n%s", region, out)
		}
	}
}
