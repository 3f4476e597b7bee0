package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// laterLook looks at a window that has nothing of what was found, and says how many findings ended by themselves and were audited.
func laterLook(t *testing.T, r *Scanner, a *arbiter.Arbiter) int {
	t.Helper()
	audited := 0
	r.Audit = func(_ context.Context, text, id string) error {
		if !strings.Contains(text, id) || !strings.Contains(text, overOutcome) {
			t.Errorf("the audit says %q", text)
		}
		audited++
		return nil
	}
	if _, err := r.Detect(t.Context(), drifttest.Base+2_000_000, drifttest.Base+3_000_000); err != nil {
		t.Fatal(err)
	}
	ended, err := r.Ended(t.Context(), a, time.Now())
	if err != nil || len(ended) != audited {
		t.Fatalf("%d ended, %d in the audit, %v", len(ended), audited, err)
	}
	return len(ended)
}

func save(t *testing.T, a *arbiter.Arbiter, found []findings.Finding, want int) {
	t.Helper()
	if list, err := findings.Save(t.Context(), a, found, time.Now()); err != nil || len(list) != want {
		t.Fatalf("found %+v, %v, want %d", list, err, want)
	}
}

// A branch that somebody has set right is no finding any more; one that is still wrong is, and so is one whose participant does not
// answer, has forgotten it, or does not say what its payload does.
func TestABranchThatIsRightByNowIsOver(t *testing.T) {
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b := drifttest.NewBooks(p)
	key := string(p.Rows[12].Gid) + " 01"
	right := b.Has[key]
	wrong := right
	wrong.Books = &protocol.Books{State: "posted", Legs: []protocol.Leg{right.Books.Legs[0]}, Entries: []protocol.Effect{right.Books.Entries[0], right.Books.Entries[1]}}
	wrong.Books.Legs[0].Debit, wrong.Books.Entries[0].Account = "somebody", "somebody"
	b.Has[key] = wrong
	save(t, a, find(b, p), 2) // the same books answer for both regions
	r := newScanner(p)
	r.Table = registry.NewTable([]registry.Participant{{Name: "ledger", Can: &registry.Capabilities{Apply: true}, AccountField: "account",
		Endpoints: map[string]string{"east": "http://ledger.pay.example:8080/api/v1/ledger", "west": "http://ledger.west.example/ledger"}}})
	for _, x := range []struct {
		name string
		has  protocol.Inspected
		via  http.RoundTripper
		want int
	}{
		{"still wrong", wrong, b, 0},
		{"no answer", right, silent{}, 0},
		{"forgotten", protocol.Inspected{Gid: right.Gid, Branch: right.Branch}, b, 0},
		{"effects not said", right, mute{b}, 0},
		{"right", right, b, 2},
		{"closed before", right, b, 0},
	} {
		b.Has[key], r.HTTP = x.has, &http.Client{Transport: x.via}
		if n := laterLook(t, r, a); n != x.want {
			t.Errorf("%s: %d ended, want %d", x.name, n, x.want)
		}
	}
}

// silent does not answer.
type silent struct{}

func (silent) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("no route") }

// mute are books that cannot be asked what a payload does.
type mute struct{ *drifttest.Books }

func (m mute) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/lockstep/effects") {
		return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
	}
	return m.Books.RoundTrip(r)
}

// A record that is there again is no finding any more; where a region does not answer, nobody knows.
func TestARecordThatIsThereAgainIsOver(t *testing.T) {
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 40, 0)
	row := p.Rows[31]
	p.West.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(row.Gid))
	save(t, a, scanAll(p).Findings, 1)
	r := newScanner(p)
	if n := laterLook(t, r, a); n != 0 {
		t.Fatal("it was closed while the record is missing")
	}
	if refused, err := p.West.Journal.Restore(t.Context(), &row); err != nil || len(refused) > 0 {
		t.Fatal(err)
	}
	if r.Ask = (drifttest.Deaf{Pair: p}); laterLook(t, r, a) != 0 {
		t.Fatal("it was closed though a region did not answer")
	}
	if r.Ask = p; laterLook(t, r, a) != 1 {
		t.Fatal("the record is there, and the finding stands")
	}
}

// An account whose counters are right by now, and a hold that was let go, are over when the books were asked and say so.
func TestAnAccountAndAHoldThatAreRightByNowAreOver(t *testing.T) {
	a, _ := arbitertest.Start(t)
	check, holds, status := `[{"account":"ann","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8]}]`,
		fmt.Sprintf(`[{"id":"h1","gid":"nobody's","branch":"01","account":"ann","amount":5,"currency":"CNY","since":%d}]`, drifttest.Base), http.StatusOK
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := "[]"
		switch {
		case r.URL.Path == "/lockstep/check":
			body = check
		case r.URL.Path == "/lockstep/cleaned":
			body = "false"
		case r.URL.Path == "/lockstep/holds" && r.URL.Query().Get("after") == "" && !r.URL.Query().Has("posted_from"):
			body = holds
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(srv.Close)
	p := drifttest.NewPair(t, 1, 0)
	r := newScanner(p)
	r.Ask, r.Table = strangers{p}, drifttest.LedgerAt(srv.URL)
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	save(t, a, rep.Findings, 2)
	if n := laterLook(t, r, a); n != 0 {
		t.Fatalf("%d were closed while all is as it was", n)
	}
	check, holds, status = "[]", "[]", http.StatusServiceUnavailable
	if n := laterLook(t, r, a); n != 0 {
		t.Fatalf("%d were closed though the books did not answer", n)
	}
	if status = http.StatusOK; laterLook(t, r, a) != 2 {
		t.Fatal("all is right, and findings stand")
	}
}

// strangers are regions that know no transaction that they are asked for by a participant's holds.
type strangers struct{ *drifttest.Pair }

func (s strangers) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	if strings.HasPrefix(path, "/v1/drift/known") {
		return []byte("{}"), nil
	}
	return s.Pair.Post(ctx, region, path, body)
}

func TestAPostingIsExplainedOnlyByAMatchingRecordInEveryRegion(t *testing.T) {
	p := drifttest.NewPair(t, 40, 1)
	p.Copied()
	b := drifttest.NewBooks(p)
	r := newScanner(p)
	r.HTTP = &http.Client{Transport: b}
	r.Table = registry.NewTable([]registry.Participant{{Name: "ledger", Can: &registry.Capabilities{Apply: true}, AccountField: "account",
		Endpoints: map[string]string{"east": "http://ledger.pay.example:8080/api/v1/ledger"}}})
	gid := func(i int) string { return string(p.Rows[i].Gid) }
	b.Has[gid(13)+" 01"].Books.Legs[0].Amount++
	aborted := b.Has[gid(12)+" 01"]
	aborted.Gid = gid(3)
	b.Has[gid(3)+" 01"] = aborted
	for _, c := range []struct {
		name, gid, branch string
		closed            bool
	}{
		{"matching", gid(12), "01", true},
		{"no record", "unknown", "01", false},
		{"another branch", gid(12), "99", false},
		{"another amount", gid(13), "01", false},
		{"aborted", gid(3), "01", false},
		{"not replicated", gid(39), "01", false},
	} {
		posted := findings.OpenHold{ID: "h", Gid: c.gid, Branch: c.branch, Since: drifttest.Base, Posted: true}
		if got := r.overNow(t.Context(), posted.Finding(findings.TxMissing, "east", "ledger")); got != c.closed {
			t.Errorf("%s: closed is %t", c.name, got)
		}
	}
}

func TestAJournalCountsAsRefilledOnlyAtItsForcedSeal(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	last := p.Rows[39]
	f := &findings.Finding{Class: findings.SetBack, Region: "east", Slot: last.Slot, Evidence: fmt.Appendf(nil, `{"seq":%d}`, last.Finish.Seq)}
	for _, c := range []struct {
		name   string
		change func(*slot.Owner)
		closed bool
	}{
		{"refilled", func(*slot.Owner) {}, true},
		{"never failed over", func(o *slot.Owner) { o.Seal = nil }, false},
		{"not recovered", func(o *slot.Owner) { o.Lost = 101 }, false},
		{"short of the seal", func(o *slot.Owner) { o.Seal.Seq++ }, false},
		{"another chain", func(o *slot.Owner) { o.Seal.Chain = strings.Repeat("0", 64) }, false},
		{"still missing", func(*slot.Owner) { p.East.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(last.Gid)) }, false},
	} {
		r := newScanner(p)
		seal := slot.SealOf(101, last.Finish.Seq, last.Finish.Chain[:])
		seal.Forced = true
		r.Owners[last.Slot] = slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: seal}
		c.change(&r.Owners[last.Slot])
		if got := r.overNow(t.Context(), f); got != c.closed {
			t.Errorf("%s: closed is %t", c.name, got)
		}
	}
}

// A region that lagged long is a finding; when it has caught up, the finding is over, though no later window has what it was of.
func TestALagThatIsOverIsNoFindingAnyMore(t *testing.T) {
	a, _ := arbitertest.Start(t)
	r := &Scanner{Client: remote.Client{Regions: []string{"east", "west"}, Table: registry.NewTable(nil)}, Owners: &slot.Map{}, StaleAfter: time.Minute}
	rep := &Report{now: drifttest.Base + 100_000}
	tx := &messages.Finished{Gid: "g", Slot: 7, At: drifttest.Base, Origin: 1, Seq: 3}
	r.notApplied(rep, "west", tx)
	p := drifttest.NewPair(t, 1, 1)
	f := r.onItsWay(rep, "west", 1, &p.Rows[0], 0)
	if f == nil {
		t.Fatal("a lag of more than a minute is no finding")
	}
	if _, err := findings.Save(t.Context(), a, append(rep.Findings, *f), time.UnixMilli(drifttest.Base)); err != nil {
		t.Fatal(err)
	}
	ended := func(ask remote.Asker, want int, fails bool) {
		t.Helper()
		r.Ask = ask
		list, err := r.Ended(t.Context(), a, time.UnixMilli(drifttest.Base))
		if len(list) != want || (err != nil) != fails {
			t.Fatalf("%d ended, %v: %+v", len(list), err, list)
		}
	}
	page := func(applied bool) messages.FinishedAnswer {
		return messages.FinishedAnswer{List: []messages.Finished{{Gid: "g", Applied: applied}}}
	}
	ended(drifttest.Answers{}, 0, true)
	ended(drifttest.Answers{"/v1/drift/finished": page(false), "/v1/drift/row": messages.RowAnswer{}}, 0, false)
	ended(drifttest.Answers{"/v1/drift/finished": page(true), "/v1/drift/row": messages.RowAnswer{}}, 1, false)
	p.Apply(p.Rows)
	p.East.Mux.Handle("/", http.NotFoundHandler())
	ended(p, 1, false)
	all, err := findings.List(t.Context(), a)
	if err != nil || len(all) != 2 || all[0].Status != findings.Repaired || all[1].Status != findings.Repaired {
		t.Fatalf("%+v, %v", all, err)
	}
}
