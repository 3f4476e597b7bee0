package compare

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/repair"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// saying is a participant with fixed answers to some questions, by the last word of their paths.
type saying struct {
	http.RoundTripper
	answers map[string]string
}

func (s saying) RoundTrip(r *http.Request) (*http.Response, error) {
	if text, ok := s.answers[path.Base(r.URL.Path)]; ok {
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(text)), Request: r}, nil
	}
	return s.RoundTripper.RoundTrip(r)
}

func find(b *drifttest.Books, p *drifttest.Pair) []findings.Finding {
	p.T.Helper()
	r := newScanner(p)
	r.HTTP = &http.Client{Transport: b}
	r.Table = registry.NewTable([]registry.Participant{{Name: "ledger", Can: &registry.Capabilities{Apply: true}, AccountField: "account",
		Endpoints: map[string]string{"east": "http://ledger.pay.example:8080/api/v1/ledger", "west": "http://ledger.west.example/ledger"}}})
	rep, err := r.Detect(p.T.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil || rep.Branches == 0 {
		p.T.Fatalf("it has not looked: %+v, %v", rep, err)
	}
	return rep.Findings
}

// TestARecordThatIsContradictedProvesNothingOfTheBooks: one letter of a body altered in one journal is a finding of that journal,
// and none of the account that the body now names; books that were altered beside a sound record still are.
func TestARecordThatIsContradictedProvesNothingOfTheBooks(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b := drifttest.NewBooks(p)
	if found := find(b, p); len(found) != 0 {
		t.Fatalf("false findings: %+v", found)
	}
	victim := &p.Rows[12]
	p.West.Behind("UPDATE lockstep_journal SET closed = CAST(replace(closed, 'user-0', 'uzer-0') AS BLOB) WHERE gid = ?", []byte(victim.Gid))
	found := find(b, p)
	if len(found) != 1 || found[0].Class != findings.RecordAltered || found[0].Region != "west" || found[0].Repair == "" {
		t.Fatalf("an altered body: %+v", found)
	}
	p.West.Behind("UPDATE lockstep_journal SET closed = CAST(replace(closed, 'uzer-0', 'user-0') AS BLOB) WHERE gid = ?", []byte(victim.Gid))
	in := b.Has[string(victim.Gid)+" 01"]
	in.Books.Entries[0].Account, in.Books.Legs[0].Debit = "user-9999999", "user-9999999"
	found = find(b, p)
	if len(found) != 2 { // the same books answer for both regions
		t.Fatalf("another account in the books: %+v", found)
	}
	for _, f := range found {
		if f.Class != findings.WrongAccount || f.Gid != string(victim.Gid) {
			t.Errorf("%+v", f)
		}
	}
}

// TestRowsThatTheBarrierHasCleanedAreNotMissed: the books stand for themselves then, and what is wrong in them is found all the same.
func TestRowsThatTheBarrierHasCleanedAreNotMissed(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b := drifttest.NewBooks(p)
	for key, in := range b.Has {
		in.Ops, in.Forgotten = nil, true
		b.Has[key] = in
	}
	if found := find(b, p); len(found) != 0 {
		t.Fatalf("false findings: %+v", found)
	}
	b.Has[string(p.Rows[12].Gid)+" 01"].Books.Legs[0].Amount++
	if found := find(b, p); len(found) != 2 || found[0].Class != findings.LegAltered { // the same books answer for both regions
		t.Fatalf("an amount in the books: %+v", found)
	}
	for key, in := range b.Has {
		in.Books = nil
		b.Has[key] = in
	}
	if found := find(b, p); len(found) != 0 {
		t.Fatalf("without books nobody knows: %+v", found)
	}
}

// TestOnlySoundEntriesAreARepair: where entries and transfers disagree too, the finding is for a person, with both sides in
// its evidence; and so it is where the participant does not say whether both were altered together.
func TestOnlySoundEntriesAreARepair(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/lockstep/unposted":
			_, _ = io.WriteString(w, "[]")
		case "/lockstep/cleaned":
			_, _ = io.WriteString(w, "false")
		case "/lockstep/check":
			_, _ = io.WriteString(w, `[{"account":"ann","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8],"altered":[]},
				{"account":"bob","currency":"CNY","have":[0,5,0,9],"fold":[0,6,0,9],"transfers":[0,5,0,9],"entries_differ":["g1:01","g7:01"],"altered":[]},
				{"account":"eve","currency":"CNY","have":[0,6,0,9],"fold":[0,6,0,9],"transfers":[0,5,0,9],"entries_differ":["g1:01"],"altered":[]},
				{"account":"old","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8]}]`)
		}
	}))
	defer srv.Close()
	p := drifttest.NewPair(t, 0, 0)
	r := newScanner(p)
	r.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil || rep.Books != 1 || len(rep.Findings) != 4 {
		t.Fatalf("%+v, %v", rep, err)
	}
	for i, f := range rep.Findings {
		if f.Class != findings.AmountAltered || (f.Repair != "") != (i == 0) || strings.Contains(string(f.Evidence), "entries_differ") != (i == 1 || i == 2) ||
			!strings.Contains(string(f.Evidence), `"transfers":[0,5,0,`) {
			t.Errorf("%+v, evidence %s", f, f.Evidence)
		}
		if says := []string{"", "g1:01", "g1:01", "newer version"}[i]; !strings.Contains(f.Text, says) {
			t.Errorf("%s does not say %q", f.Text, says)
		}
	}
}

// TestAPayloadThatIsRefusedIsToldOf: a question that is refused is asked in halves, and only what is refused by itself is not compared.
func TestAPayloadThatIsRefusedIsToldOf(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ask []struct{ Payload []byte }
		if err := json.NewDecoder(r.Body).Decode(&ask); err != nil || len(ask) > 3 || slices.ContainsFunc(ask, func(a struct{ Payload []byte }) bool { return string(a.Payload) == "p5" }) {
			http.Error(w, "too much", http.StatusBadRequest)
			return
		}
		out := make([]messages.Effects, len(ask))
		for i := range out {
			out[i] = messages.Effects{Known: true, Legs: []protocol.Effect{{Account: string(ask[i].Payload)}}}
		}
		_ = json.NewEncoder(w).Encode(out)
	}))
	defer srv.Close()
	var part []asked
	for i := range 11 {
		part = append(part, asked{tx: &messages.Finished{Gid: "g"}, b: &messages.FinishedBranch{ID: strconv.Itoa(i), Payload: fmt.Appendf(nil, "p%d", i)}})
	}
	rep := &Report{}
	got, err := (&Scanner{}).effects(t.Context(), rep, srv.URL, part)
	if err != nil || len(got) != len(part) || len(rep.Unread) != 1 || !strings.Contains(rep.Unread[0], "branch 5 of g") {
		t.Fatalf("%+v, %v, not read: %q", got, err, rep.Unread)
	}
	for i := range got {
		if got[i].Known != (i != 5) || i != 5 && got[i].Legs[0].Account != fmt.Sprintf("p%d", i) {
			t.Errorf("%d: %+v", i, got[i])
		}
	}
}

func TestOnlyAReplicaIsRepairedToThePlanOfAProvenRecord(t *testing.T) {
	const payload = `{"lockstep_plan":{}}`
	judge := func(home bool) *findings.Finding {
		c := &branchCase{asked: &asked{tx: &messages.Finished{Gid: "g", Commit: true}, b: &messages.FinishedBranch{ID: "1", Payload: []byte(payload)}}, in: &protocol.Inspected{}, want: &messages.Effects{}, home: home}
		const books = `{"state":"posted","legs":[{"credit":"ann","amount":10}],"entries":[{"account":"ann","amount":10},{"amount":10,"debit":true}]}`
		for text, into := range map[string]any{books: &c.in.Books, `{"known":true,"legs":[{"account":"ann","amount":12}]}`: c.want} {
			if err := json.Unmarshal([]byte(text), into); err != nil {
				t.Fatal(err)
			}
		}
		f := &findings.Finding{}
		if !c.posted(f) || f.Class != findings.LegAltered {
			t.Fatalf("the finding is %+v", f)
		}
		return f
	}
	if f := judge(true); f.Repair != "" || !strings.Contains(f.Text, "offset the difference") {
		t.Errorf("in the home: %+v", f)
	}
	f := judge(false)
	var order findings.Mend
	if err := json.Unmarshal(f.Evidence, &order); err != nil || f.Repair == "" || order.Do != findings.ReplacePlan || string(order.Payload) != payload {
		t.Errorf("in a replica: %+v, %v", f, err)
	}
	if findings.MarkUnproven(f); f.Repair != "" {
		t.Errorf("an unproven record is the source of %q", f.Repair)
	}
}

// TestABarrierRowProvesNoAmount: beside the forged record somebody writes its confirm into the barrier, so that it looks like an effect
// that the books have lost. What it would post stands in that record alone.
func TestABarrierRowProvesNoAmount(t *testing.T) {
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	r := newScanner(p)
	b, table := drifttest.BarrierOnlyLedger(p, r.Owners, false)
	r.HTTP, r.Table = &http.Client{Transport: b}, table
	forger := sample.Maker{Epoch: 101}
	if err := p.West.Journal.Append(t.Context(), []engine.Row{forger.Row(sample.Payment{Gid: "{t0}forged", BegunAt: drifttest.Base + 50})}); err != nil {
		t.Fatal(err)
	}
	b.Has["{t0}forged 01"] = protocol.Inspected{Ops: map[string]string{"confirm": "confirm"}, Books: &protocol.Books{}}
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	list, err := findings.Save(t.Context(), a, rep.Findings, time.Now())
	i := slices.IndexFunc(list, func(f findings.Finding) bool { return f.Class == findings.EffectMissing })
	if err != nil || i < 0 {
		t.Fatalf("it is not found: %+v, %v", list, err)
	}
	f := &list[i]
	if f.Repair != "" || !slices.Equal(f.Options(), []string{findings.Accept, findings.Confirm}) {
		t.Fatalf("its repair is %q, and a person may %v", f.Repair, f.Options())
	}
	// A person may leave it so for good: an altered counter that it cannot explain does not wait for it.
	r.HTTP = &http.Client{Transport: saying{b, map[string]string{"unposted": `[{"gid":"{t0}forged","branch":"01"}]`, "cleaned": "false"}}}
	faults := []accountFault{{Account: "ann", Have: [4]int64{3: 9}}}
	if lost, err := r.unposted(t.Context(), rep, "west", "ledger", "http://ledger.west.example/ledger", faults); err != nil || len(lost.missing) != 0 || len(lost.unknown) != 1 {
		t.Errorf("%+v, %v", lost, err)
	}
	var sent []string
	r.HTTP = &http.Client{Transport: drifttest.Heard{Paths: &sent}}
	err = (&repair.Repairer{Client: r.Client, Owners: r.Owners}).Decide(t.Context(), a, f, findings.Decision{What: findings.Confirm, Reason: "the client was told so", Who: "ann"})
	if err != nil || len(sent) != 1 || !strings.HasSuffix(sent[0], "/lockstep/restore") {
		t.Errorf("a person has it done: %q, %v", sent, err)
	}
}

// One finding that is too large keeps no other from being written down, and the largest payload is not too large.
func TestALargeFindingKeepsNoOtherOut(t *testing.T) {
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 0, 0)
	payload := bytes.Repeat([]byte("x"), 900<<10) // --payload-bytes-max allows no more
	lost := newScanner(p).judge("east", "ledger", &asked{tx: &messages.Finished{Gid: "g", Commit: true}, b: &messages.FinishedBranch{ID: "01", Payload: payload}}, &protocol.Inspected{Books: &protocol.Books{}}, &messages.Effects{})
	if lost == nil || lost.Class != findings.NeverTried {
		t.Fatalf("%+v", lost)
	}
	raw, err := json.Marshal(strings.Repeat("x", 2<<20))
	if err != nil {
		t.Fatal(err)
	}
	large := findings.Finding{Class: findings.RecordAltered, Region: "east", Gid: "large", Text: "large", Repair: "restore it", Evidence: raw}
	list, err := findings.Save(t.Context(), a, []findings.Finding{large, *lost, {Class: findings.BothApplied, Region: "east", Gid: "small", Text: "both"}}, time.Now())
	if err != nil || len(list) != 3 || list[0].Status != findings.Quarantined || !strings.Contains(list[0].Text, "too much to be kept") || len(list[1].Evidence) == 0 {
		t.Fatalf("%d written, %v", len(list), err)
	}
	if all, err := findings.List(t.Context(), a); err != nil || len(all) != 3 {
		t.Errorf("%d are there, %v", len(all), err)
	}
}

func TestPayloadsThatTheParticipantCannotReadAreOneFinding(t *testing.T) {
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `[{"ops":{"try":"try","confirm":"confirm"}},{"ops":{"try":"try","confirm":"confirm"}}]`
		if r.URL.Path == protocol.Effects {
			answer = `[{"error":"unknown field"},{"error":"unknown field"}]`
		}
		if err := json.NewEncoder(w).Encode(json.RawMessage(answer)); err != nil {
			t.Error(err)
		}
	}))
	defer participant.Close()
	r, rep := newScanner(drifttest.NewPair(t, 0, 0)), &Report{}
	r.Table = registry.NewTable(nil)
	branch := &messages.FinishedBranch{ID: "01", Payload: []byte("{}")}
	part := []asked{{tx: &messages.Finished{Gid: "a", Commit: true}, b: branch}, {tx: &messages.Finished{Gid: "b", Commit: true}, b: branch}}
	err := r.inspect(t.Context(), rep, "east", "credits", participant.URL, part)
	if rep.Distinct(); err != nil || len(rep.Findings) != 1 || rep.Findings[0].Class != findings.NotCompared {
		t.Errorf("%+v, %v", rep.Findings, err)
	}
}
