package reconcile

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestScansThatStoreTheSameFindingsAtOnceAllSucceed(t *testing.T) {
	a, _ := arbitertest.Start(t)
	var found []Finding
	for i := range 50 {
		found = append(found, Finding{Class: AmountAltered, Region: "west", Account: fmt.Sprint("account", i), Repair: "set the counters"})
	}
	var scans errgroup.Group
	for i := range 4 {
		scans.Go(func() error {
			saved, err := Save(t.Context(), a, slices.Clone(found), time.UnixMilli(base+int64(i)))
			if err == nil && len(saved) != len(found) {
				return fmt.Errorf("scan %d returned %d findings", i, len(saved))
			}
			return err
		})
	}
	if err := scans.Wait(); err != nil {
		t.Error(err)
	}
	if list, err := List(t.Context(), a); err != nil || len(list) != len(found) {
		t.Errorf("%d findings are stored, want %d: %v", len(list), len(found), err)
	}
}

// The scanner checks ledgers apart from holds, so it reports the barrier rows of an unknown hold too. A full scan reports only the hold.
func TestAFindingThatAnotherOneExplainsStaysOpen(t *testing.T) {
	const branch = `[{"gid":"unknown","branch":"01"}]`
	for _, kind := range []string{"unassigned", "malformed"} {
		t.Run(kind, func(t *testing.T) {
			a, _ := arbitertest.Start(t)
			rows, holds := branch, "[]"
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body := "[]"
				switch {
				case r.URL.Path == "/lockstep/audit":
					body = fmt.Sprintf(`{"fences":[],%q:%s}`, kind, rows)
				case r.URL.Path == "/lockstep/cleaned":
					body = "false"
				case r.URL.Path == "/lockstep/holds" && r.FormValue("after") == "" && r.FormValue("posted_from") == "":
					body = holds
				}
				if _, err := fmt.Fprint(w, body); err != nil {
					t.Error(err)
				}
			}))
			t.Cleanup(srv.Close)
			p := newPair(t, 1, 0)
			r := p.reconciler()
			r.Ask, r.Table, r.Moving = strangers{p}, ledgerAt(srv.URL), time.Millisecond
			rep, err := r.Detect(t.Context(), base, base+1_000_000)
			if err != nil {
				t.Fatal(err)
			}
			if saved, err := Save(t.Context(), a, rep.Findings, time.UnixMilli(base)); err != nil || len(saved) != 1 || saved[0].Class != AmountAltered {
				t.Fatalf("found %+v, %v; want one %s", saved, err, AmountAltered)
			}

			holds = fmt.Sprintf(`[{"id":"unknown:01","gid":"unknown","branch":"01","account":"ann","amount":5,"currency":"CNY","tried":true,"since":%d}]`, base)
			if laterLook(t, r, a) != 0 {
				t.Fatal("the finding was closed although the barrier rows are unchanged")
			}
			if rows, holds = "[]", "[]"; laterLook(t, r, a) != 1 {
				t.Error("the finding stays open although the barrier rows are gone")
			}
		})
	}
}
