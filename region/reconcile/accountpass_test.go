package reconcile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// numberedAccounts is a participant with the accounts 0 to total-1. The rows from alteredFrom on differ from their records.
type numberedAccounts struct {
	postings int
	t        *testing.T
	total    int
	// reversed stands for another collation, and unpaged for an older release.
	reversed, unpaged       bool
	alteredFrom, summarized atomic.Int64
	// lastChanged gives the last account a recent entry.
	lastChanged, down atomic.Bool
	// historyRows is what each of its wholeAudits reports. With 0, it serves no audit.
	historyRows int
	wholeAudits atomic.Int64
}

func (p *numberedAccounts) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any = []string{}
	switch {
	case p.down.Load():
		w.WriteHeader(http.StatusInternalServerError)
	case r.URL.Path == "/lockstep/audit" && p.historyRows > 0 && !r.URL.Query().Has("changed_since"):
		p.wholeAudits.Add(1)
		answer = map[string]any{"fences": []any{}, "history_rows": p.historyRows}
	case r.URL.Path != "/lockstep/check":
	case p.unpaged:
		answer = p.digests(p.ids(0, p.total))
	case r.Method == http.MethodGet:
		answer = map[string]bool{"paged": true}
	default:
		answer = p.page(r)
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		p.t.Error(err)
	}
}

func (p *numberedAccounts) page(r *http.Request) any {
	var in struct {
		Accounts     []string
		Cursor       string
		ChangedSince int64 `json:"changed_since"`
	}
	switch err := json.NewDecoder(r.Body).Decode(&in); {
	case err != nil:
		p.t.Error(err)
	case in.Accounts != nil:
		return p.digests(in.Accounts)
	case in.ChangedSince > 0 && p.lastChanged.Load():
		return idPage{IDs: []string{strconv.Itoa(p.total - 1)}}
	case in.ChangedSince > 0:
		return idPage{}
	}
	from := p.number(cmp.Or(in.Cursor, "0"))
	page := idPage{IDs: p.ids(from, min(from+accountsPerPage, p.total)), Total: p.total}
	if from+accountsPerPage < p.total {
		page.Next = strconv.Itoa(from + accountsPerPage)
	}
	return page
}

func (p *numberedAccounts) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		p.t.Error(err)
	}
	return n
}

func (p *numberedAccounts) ids(from, to int) (ids []string) {
	for i := from; i < to; i++ {
		n := i
		if p.reversed {
			n = p.total - 1 - i
		}
		ids = append(ids, strconv.Itoa(n))
	}
	return ids
}

func (p *numberedAccounts) digests(ids []string) any {
	p.summarized.Add(int64(len(ids)))
	all := map[string]json.RawMessage{}
	for _, id := range ids {
		all[id] = json.RawMessage(`{"postings":` + strconv.Itoa(p.postings) + `}`)
		if int64(p.number(id)) >= p.alteredFrom.Load() {
			all[id] = json.RawMessage(`{"row":"1","want":"2"}`)
		}
	}
	return map[string]any{"accounts": all}
}

// watchNumbered returns a watch over two regions. West's last account is altered.
func watchNumbered(t *testing.T, total int) (w *Watch, east, west *numberedAccounts) {
	w, _, _ = newPair(t, 0, 0).watch(time.Minute)
	w.Interval = time.Minute
	east, west = &numberedAccounts{t: t, total: total}, &numberedAccounts{t: t, total: total}
	east.alteredFrom.Store(int64(total))
	west.alteredFrom.Store(int64(total - 1))
	endpoints := map[string]string{}
	for region, participant := range map[string]http.Handler{"east": east, "west": west} {
		server := httptest.NewServer(participant)
		t.Cleanup(server.Close)
		endpoints[region] = server.URL
	}
	w.Rec.Table = registry.NewTable([]registry.Participant{{Name: "cards", Endpoints: endpoints, Can: &registry.Capabilities{Apply: true}}})
	return w, east, west
}

// wantStep runs one step in a new watch, as after a restart, and checks the progress and the unresolved findings.
func wantStep(t *testing.T, template *Watch, listed, findings int) Checkpoint {
	t.Helper()
	w := *template
	w.whole = whole{}
	if err := w.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.books(t.Context(), true)
	if got, unresolved := w.at.Passes["cards"].Listed, countUnresolved(t, &w); got != listed || unresolved != findings {
		t.Fatalf("%d accounts are listed and %d findings unresolved, want %d and %d", got, unresolved, listed, findings)
	}
	return w.at
}

func countUnresolved(t *testing.T, w *Watch) (n int) {
	t.Helper()
	all, err := List(t.Context(), w.Arbiter)
	if err != nil {
		t.Fatal(err)
	}
	for i := range all {
		if all[i].Stands() {
			n++
		}
	}
	return n
}

func TestAStepCostsTheSameAtAnySize(t *testing.T) {
	var costs []int64
	for _, total := range []int{20_000, 2_000_000} {
		w, east, west := watchNumbered(t, total)
		west.lastChanged.Store(true)
		wantStep(t, w, 10_000, 0)
		window := &Report{}
		w.Rec.looked = newLooked(0)
		if w.Rec.compareChanged(t.Context(), window, "cards", Span{1, 2}); len(window.Findings) != 1 {
			t.Fatalf("the changed account has the findings %+v", window.Findings)
		}
		costs = append(costs, east.summarized.Load()+west.summarized.Load())
	}
	if costs[0] != costs[1] || costs[0] > 20_010 {
		t.Fatalf("the steps read %v accounts", costs)
	}
}

func TestAStepEndsEarlyAtBusyAccounts(t *testing.T) {
	w, east, west := watchNumbered(t, 20_000)
	east.postings, west.postings = 50, 50
	wantStep(t, w, 2000, 0)
	wantStep(t, w, 4000, 0)
}

func TestAPassResumesAndClosesOnlyWhatItHasRead(t *testing.T) {
	w, east, west := watchNumbered(t, 10_500)
	if at := wantStep(t, w, 10_000, 0); at.Books != 0 {
		t.Error("an unfinished pass counts as a check of all accounts")
	}
	east.down.Store(true)
	wantStep(t, w, 10_000, 1) // West is still checked, but the pass waits for east.
	east.down.Store(false)
	if at := wantStep(t, w, 10_500, 1); at.Books != at.Passes["cards"].Began {
		t.Errorf("a finished pass does not count from its start: %+v", at)
	}
	wantStep(t, w, 10_000, 1)
	west.alteredFrom.Store(10_500)
	wantStep(t, w, 10_500, 0)
}

func TestALongHistoryIsNotReadAgainByTheNextStep(t *testing.T) {
	w, east, west := watchNumbered(t, 10)
	west.alteredFrom.Store(10)
	east.historyRows = 1_000_000
	step := func() (AccountPass, int64) {
		restarted := *w
		restarted.whole = whole{}
		if err := restarted.load(t.Context()); err != nil {
			t.Fatal(err)
		}
		restarted.books(t.Context(), true)
		return restarted.at.Passes["cards"], east.wholeAudits.Load()
	}
	pass, audits := step()
	if again, more := step(); audits == 0 || more != audits || again.Covered != pass.Covered {
		t.Errorf("the history was read %d times, and %d times after the next step; the pass is %+v", audits, more, again)
	}
	stepped := time.UnixMilli(pass.Stepped)
	if !pass.rests(stepped.Add(49*time.Minute)) || pass.rests(stepped.Add(50*time.Minute)) || pass.rests(stepped.Add(-24*time.Hour)) {
		t.Errorf("the pass %+v does not rest for 50 minutes", pass)
	}
}

func TestAFullScanReadsEachAccountOnce(t *testing.T) {
	for _, unpaged := range []bool{false, true} {
		t.Run(fmt.Sprint("unpaged=", unpaged), func(t *testing.T) {
			w, east, west := watchNumbered(t, 2500)
			west.reversed = true
			west.unpaged = unpaged
			w.Rec.Concurrent = true
			rep, err := w.Rec.Detect(t.Context(), base, base+1)
			if err != nil || len(rep.Skipped) > 0 || len(rep.Findings) != 1 || east.summarized.Load() != 2500 || west.summarized.Load() != 2500 {
				t.Fatalf("read %d and %d accounts: %+v, %v", east.summarized.Load(), west.summarized.Load(), rep, err)
			}
		})
	}
}

func TestAFullScanClosesAllFindingsThatItDisproves(t *testing.T) {
	defer func(was int) { listedMax = was }(listedMax)
	listedMax = askedAgainMax + 10
	w, _, west := watchNumbered(t, 300)
	west.alteredFrom.Store(0)
	rep, err := w.Rec.Detect(t.Context(), base, base+1)
	if err == nil {
		_, err = Save(t.Context(), w.Arbiter, rep.Findings, time.UnixMilli(1))
	}
	if err != nil {
		t.Fatal(err)
	}
	if n := laterLook(t, w.Rec, w.Arbiter); n != 0 {
		t.Fatalf("%d true findings were closed", n)
	}
	west.alteredFrom.Store(300)
	w.Rec.Incremental = true
	if n := laterLook(t, w.Rec, w.Arbiter); n != 0 {
		t.Fatalf("an incremental scan closed %d findings without reading their accounts", n)
	}
	w.Rec.Incremental = false
	if n := laterLook(t, w.Rec, w.Arbiter); n != listedMax+1 || countUnresolved(t, w) != 0 {
		t.Fatalf("%d findings were closed, want %d and the one for the rest", n, listedMax)
	}
}

func TestAFewBusyAccountsDoNotSetTheExpectedTimeOfAPass(t *testing.T) {
	began := time.UnixMilli(1)
	pass := AccountPass{listing: listing{Cursors: map[string]string{"east": "next"}, Total: 1_000_008}, Began: began.UnixMilli(), PeriodMillis: passPeriod.Milliseconds()}
	step := func(after time.Duration, accounts int) {
		before := pass.Listed
		pass.Stepped = began.Add(after).UnixMilli()
		pass.Listed += accounts
		pass.notePace(before)
	}
	want := func(after, expected time.Duration) {
		t.Helper()
		if got := pass.Expected(began.Add(after)); got != expected {
			t.Errorf("after %v and %d accounts, the pass is expected to take %v, want %v", after, pass.Listed, got, expected)
		}
	}

	step(0, 4)
	want(10*time.Minute, 10*time.Minute)
	step(time.Hour, 4)
	want(90*time.Minute, 90*time.Minute)
	step(2*time.Hour, 100_000)
	step(150*time.Minute, 100_000)
	want(3*time.Hour, 7*time.Hour)
	want(6*time.Hour, 22*time.Hour) // A pass that has stopped becomes overdue.
}
