package compare

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// mockParticipant serves answer's JSON, or an empty list. The answer for "holds" is the first page of open holds.
func mockParticipant(t *testing.T, answer func(route string) string) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route := r.URL.Path[len("/lockstep/"):]
		body := answer(route)
		if route == "cleaned" {
			body = "false"
		} else if route == "holds" && (r.FormValue("after") != "" || r.FormValue("posted_from") != "") {
			body = ""
		}
		if _, err := fmt.Fprint(w, cmp.Or(body, "[]")); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

// knowingRegions gives a fixed answer to the question of which transactions a region knows.
type knowingRegions struct {
	*drifttest.Pair
	answer string
}

func (k knowingRegions) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	if strings.HasPrefix(path, "/v1/drift/known") {
		return []byte(k.answer), nil
	}
	return k.Pair.Post(ctx, region, path, body)
}

var unknownHold = fmt.Sprintf(`[{"id":"unknown:01","gid":"unknown","branch":"01","account":"ann","amount":5,"currency":"CNY","tried":true,"since":%d}]`, drifttest.Base)

func TestAFindingAboutBarrierRowsIsClosedOnlyWhenTheyAreRight(t *testing.T) {
	const (
		unassigned = `{"fences":[],"unassigned":[{"gid":"unknown","branch":"01"}]}`
		malformed  = `{"fences":[],"malformed":[{"gid":"unknown","branch":"01"}]}`
		clean      = `{"fences":[]}`
	)
	known := fmt.Sprintf(`{"unknown":%q}`, messages.KnownOpen)
	rows := func(ops string) string { return `[{"gid":"unknown","branch":"01","ops":{` + ops + `}}]` }
	for name, c := range map[string]struct {
		found  string
		later  map[string]string
		closed int
	}{
		"a hold's finding explains the row":     {unassigned, map[string]string{"audit": unassigned, "holds": unknownHold, "inspect": rows(`"try":"try"`)}, 0},
		"a hold's finding explains invalid row": {malformed, map[string]string{"audit": malformed, "holds": unknownHold, "inspect": rows(`"try":"x","confirm":"confirm"`)}, 0},
		"the try is older than the scan":        {unassigned, map[string]string{"audit": clean, "inspect": rows(`"try":"try"`)}, 0},
		"the cancel is older than the scan":     {malformed, map[string]string{"audit": clean, "inspect": rows(`"cancel":"cancel"`)}, 0},
		"the rows cannot be read":               {unassigned, map[string]string{"audit": clean, "inspect": "busy"}, 0},
		"the try was cancelled":                 {unassigned, map[string]string{"audit": clean, "inspect": rows(`"try":"try","cancel":"cancel"`)}, 1},
		"the try's transaction is known now":    {unassigned, map[string]string{"audit": clean, "inspect": rows(`"try":"try"`), "known": known}, 1},
		"a known cancel still lacks its try":    {malformed, map[string]string{"audit": clean, "inspect": rows(`"cancel":"cancel"`), "known": known}, 0},
		"a tombstone still lacks its cancel":    {malformed, map[string]string{"audit": clean, "inspect": rows(`"try":"cancel"`), "known": known}, 0},
		"the audit cannot be read":              {malformed, map[string]string{"audit": "{", "inspect": rows(`"try":"x","confirm":"confirm"`)}, 0},
		"the row was deleted":                   {malformed, map[string]string{"audit": clean, "inspect": rows("")}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			a, _ := arbitertest.Start(t)
			answers := map[string]string{"audit": c.found}
			p := drifttest.NewPair(t, 1, 0)
			r := newScanner(p)
			r.Ask, r.Moving = strangers{p}, time.Millisecond
			r.Table = drifttest.LedgerAt(mockParticipant(t, func(route string) string { return answers[route] }))
			rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
			if err != nil {
				t.Fatal(err)
			}
			if saved, err := findings.Save(t.Context(), a, rep.Findings, time.UnixMilli(drifttest.Base)); err != nil || len(saved) != 1 || saved[0].Class != findings.AmountAltered {
				t.Fatalf("found %+v, %v; want one %s", saved, err, findings.AmountAltered)
			}
			answers, r.Ask = c.later, knowingRegions{p, cmp.Or(c.later["known"], "{}")}
			if closed := laterLook(t, r, a); closed != c.closed {
				t.Errorf("%d findings were closed, want %d", closed, c.closed)
			}
		})
	}
}

func TestARepairedDuplicateIsNotADifference(t *testing.T) {
	all := accountPostings{
		"g:pay": {Net: -9}, "g:pay~2": {Net: -9}, "mend:g:pay~2": {Net: 9, Recent: true},
		"h:pay": {Net: -5}, "mend:h:pay": {Net: 6}, "mend:forged": {Net: 1},
	}
	all.dropRepaired()
	if got, want := slices.Sorted(maps.Keys(all)), []string{"g:pay", "h:pay", "mend:forged", "mend:h:pay"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAMirroredBlockDoesNotMakeARefusedHomeTheSource(t *testing.T) {
	s := &stateScan{Scanner: &Scanner{}, audits: map[string]*audit{}}
	s.Regions, s.Owners = []string{"east", "west"}, &slot.Map{}
	s.Owners[slot.Of("ann")].Region = "west"
	for region, cause := range map[string]string{"east": history.HomeWasBlocked, "west": history.AdoptionRefused + "it differs"} {
		s.audits[region] = &audit{Blocks: []struct{ Account, Gid, Cause string }{{Account: "ann", Cause: cause}}}
		s.audits[region].Ledger.Accounts = map[string]*ledgerAccount{"ann": {Revision: 1}}
	}
	if source := s.authority("ann"); source != "east" {
		t.Errorf("the source of repairs is %s", source)
	}
}

func TestTheCopyOfADamagedAccountIsNoSecondOpinion(t *testing.T) {
	damaged, other := new(audit), new(audit)
	damaged.Blocks = append(damaged.Blocks, struct{ Account, Gid, Cause string }{"ann", "", history.DamagedAtRejoin})
	other.Blocks = append(other.Blocks, struct{ Account, Gid, Cause string }{"ann", "", history.HomeWasBlocked})
	for west, want := range map[*audit]bool{damaged: true, other: false, {}: false} {
		s := stateScan{audits: map[string]*audit{"east": damaged, "west": west}}
		if got := s.isDamagedEverywhere("ann"); got != want {
			t.Errorf("with %+v in west: got %v", west.Blocks, got)
		}
	}
}
