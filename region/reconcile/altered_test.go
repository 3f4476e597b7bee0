package reconcile

import (
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func find(b *drifttest.Books, p *drifttest.Pair) []Finding {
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
	if len(found) != 1 || found[0].Class != RecordAltered || found[0].Region != "west" || found[0].Repair == "" {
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
		if f.Class != WrongAccount || f.Gid != string(victim.Gid) {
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
	if found := find(b, p); len(found) != 2 || found[0].Class != LegAltered { // the same books answer for both regions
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

func TestARowThatOnlyOneRegionHasTrimmedIsNoDrift(t *testing.T) {
	p := drifttest.NewPair(t, 3, 0)
	p.West.Mux = drifttest.NewMux(&Served{Journal: p.West.Journal, Index: 2, Bodies: time.Hour})
	p.TrimWest(p.Rows[2].FinishedAt + 1)
	f, err := newScanner(p).differ(t.Context(), &ScanReport{}, nil, "east", "west", string(p.Rows[0].Gid))
	if err != nil || f != nil {
		t.Fatalf("a row that was trimmed: %+v, %v", f, err)
	}
}
