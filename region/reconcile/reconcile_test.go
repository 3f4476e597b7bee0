package reconcile

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func detect(p *drifttest.Pair) *Report {
	p.T.Helper()
	r := newReconciler(p)
	rep, err := r.Detect(p.T.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		p.T.Fatal(err)
	}
	if rep.Slots != slot.Count || len(rep.Skipped) > 0 {
		p.T.Fatalf("it has not looked: %+v", rep)
	}
	return rep
}

func newReconciler(p *drifttest.Pair) *Reconciler {
	return &Reconciler{Ask: p, Regions: []string{"east", "west"}, Table: registry.NewTable(nil), Owners: &slot.Map{}, Moving: time.Millisecond}
}

func TestNothingIsFoundWhereNothingIsWrongAlsoUnderLag(t *testing.T) {
	for _, lag := range []int{0, 1, 37, 100} {
		rep := detect(drifttest.NewPair(t, 100, lag))
		if len(rep.Findings) != 0 {
			t.Fatalf("lag of %d: false findings %+v", lag, rep.Findings)
		}
		if moving := min(lag, 5); rep.Chains != 5-moving || rep.ChainsMoving != moving { // of five slots, by turns
			t.Fatalf("lag of %d: %d chains said to be compared, %d on their way", lag, rep.Chains, rep.ChainsMoving)
		}
		if rep.Transactions == 0 || (lag > 0) != (rep.Open > 0) || lag == 0 && rep.Chains == 0 {
			t.Fatalf("lag of %d: %+v", lag, rep)
		}
	}
}

func TestOneRecordThatDiffersIsFoundNamedAndRestored(t *testing.T) {
	for _, tc := range []struct {
		name  string
		class Class
		west  bool
		spoil func(s *drifttest.Side, gid []byte)
	}{
		{"missing in the copy (D16)", EventMissing, true, func(s *drifttest.Side, gid []byte) { s.Behind("DELETE FROM lockstep_journal WHERE gid = ?", gid) }},
		{"missing at its origin (D14)", TxMissing, false, func(s *drifttest.Side, gid []byte) { s.Behind("DELETE FROM lockstep_journal WHERE gid = ?", gid) }},
		{"a byte of the body (D20)", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET closed = CAST(replace(closed, 'CNY', 'USD') AS BLOB) WHERE gid = ?", gid)
		}},
		{"the finish's body at the origin", RecordAltered, false, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET progress = CAST(progress || x'00' AS BLOB) WHERE gid = ?", gid)
		}},
		{"the chain", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET finish_chain = zeroblob(32) WHERE gid = ?", gid)
		}},
		{"a chain that lacks a byte", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET finish_chain = substr(finish_chain, 1, 31) WHERE gid = ?", gid)
		}},
		{"a chain that has one too many", RecordAltered, false, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET decision_chain = CAST(decision_chain || x'01' AS BLOB) WHERE gid = ?", gid)
		}},
		{"a phase that is none", StatusFlipped, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET phase = phase + 256 WHERE gid = ?", gid)
		}},
		{"a mode that is none", RecordAltered, false, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET mode = mode + 256 WHERE gid = ?", gid)
		}},
		{"the mark of its bodies", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET body = 7 WHERE gid = ?", gid)
		}},
		{"a slot that is none", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET slot = 1024 WHERE gid = ?", gid)
		}},
		{"a slot below all", RecordAltered, false, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET slot = -1 WHERE gid = ?", gid)
		}},
		{"another slot", RecordAltered, true, func(s *drifttest.Side, gid []byte) {
			s.Behind("UPDATE lockstep_journal SET slot = (slot + 1) % 1024 WHERE gid = ?", gid)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := drifttest.NewPair(t, 60, 0)
			s, region := p.East, "east"
			if tc.west {
				s, region = p.West, "west"
			}
			victim := p.Rows[31]
			tc.spoil(s, []byte(victim.Gid))
			rep := detect(p)
			if len(rep.Findings) != 1 {
				t.Fatalf("%d findings: %+v", len(rep.Findings), rep.Findings)
			}
			f := rep.Findings[0]
			if f.Class != tc.class || f.Region != region || f.Gid != string(victim.Gid) || f.Repair == "" {
				t.Fatalf("%+v", f)
			}
			for range 2 { // a repair can be repeated
				if _, err := newReconciler(p).repairer().Repair(t.Context(), &f); err != nil {
					t.Fatal(err)
				}
			}
			if rep := detect(p); len(rep.Findings) != 0 {
				t.Fatalf("after the repair: %+v", rep.Findings)
			}
		})
	}
}

// A record that neither journal can prove is nobody's to repair.
func TestWhatNoChainProvesIsQuarantined(t *testing.T) {
	p := drifttest.NewPair(t, 60, 0)
	gid := []byte(p.Rows[10].Gid)
	for _, s := range []*drifttest.Side{p.East, p.West} {
		s.Behind("UPDATE lockstep_journal SET progress = CAST(progress || ? AS BLOB) WHERE gid = ?", s.File[len(s.File)-20:], gid)
	}
	p.West.Behind("UPDATE lockstep_journal SET progress = CAST(progress || x'01' AS BLOB) WHERE gid = ?", gid)
	rep := detect(p)
	if len(rep.Findings) != 1 || rep.Findings[0].Class != RecordAltered || rep.Findings[0].Repair != "" {
		t.Fatalf("%+v", rep.Findings)
	}
	if plan := Plan(rep.Findings); len(plan) != 0 {
		t.Fatalf("it would guess: %+v", plan)
	}
}

// A row that does not continue the chain is not taken for a repair, whoever sends it.
func TestAForgedRowIsNotRestored(t *testing.T) {
	p := drifttest.NewPair(t, 20, 0)
	forged := p.Rows[5]
	forged.Closed = append([]byte(nil), forged.Closed...)
	forged.Closed[len(forged.Closed)-1] ^= 1
	if refused, err := p.West.Journal.Restore(t.Context(), &forged); err != nil || len(refused) != 1 {
		t.Fatal("a forged row was written")
	}
	if rep := detect(p); len(rep.Findings) != 0 {
		t.Fatalf("%+v", rep.Findings)
	}
}

func TestChainsThatDifferAtOneNumberAreFound(t *testing.T) {
	p := drifttest.NewPair(t, 20, 0)
	p.West.Behind("UPDATE lockstep_watermark SET chain = zeroblob(32) WHERE rowid = (SELECT min(rowid) FROM lockstep_watermark)")
	rep := detect(p)
	if len(rep.Findings) != 1 || rep.Findings[0].Class != ChainsDiffer || rep.Findings[0].Repair != "" {
		t.Fatalf("%+v", rep.Findings)
	}
}

func TestWhatWasNotComparedIsSaid(t *testing.T) {
	p := drifttest.NewPair(t, 20, 0)
	r := newReconciler(p)
	r.Ask = drifttest.Deaf{Pair: p}
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil || len(rep.Findings) != 0 || len(rep.Skipped) == 0 {
		t.Fatalf("%+v, %v", rep, err)
	}
}

// TestOneRecordAmongManyIsFoundForFewBytes: three round trips and little data lead from a million records to the bad one;
// here from fifty thousand, which is the same but for the time that reading takes (make bench-drift has that).
func TestOneRecordAmongManyIsFoundForFewBytes(t *testing.T) {
	n := 20_000
	if testing.Short() {
		n = 3_000
	}
	p := drifttest.NewPair(t, 0, 0)
	for i := range n {
		p.Rows = append(p.Rows, p.Maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprintf("gid-%d", i)), BegunAt: drifttest.Base + int64(i)}))
	}
	for first := 0; first < n; first += 5000 {
		part := p.Rows[first:min(n, first+5000)]
		if err := p.East.Journal.Append(t.Context(), part); err != nil {
			t.Fatal(err)
		}
		p.Apply(part)
	}
	p.Publish(p.Rows)
	p.West.Behind("UPDATE lockstep_journal SET begun_at = begun_at + 1 WHERE gid = ?", []byte(p.Rows[n/2].Gid))
	start := time.Now()
	rep, err := newReconciler(p).Detect(t.Context(), drifttest.Base, drifttest.Base+10_000_000)
	if err != nil || len(rep.Findings) != 1 || rep.Findings[0].Gid != string(p.Rows[n/2].Gid) {
		t.Fatalf("%+v, %v", rep.Findings, err)
	}
	tier2 := rep.Bytes
	t.Logf("%d records, %d bytes, %v", n, tier2, time.Since(start))
	if rep.Transactions != uint64(n) || tier2 > 100_000 {
		t.Fatalf("%d transactions, %d bytes", rep.Transactions, tier2)
	}
}
