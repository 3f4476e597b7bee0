package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// bare are participants with apply whose books cannot be asked: all that is known of their branches is the barrier's rows. The
// accounts' home is east.
func bare(p *drifttest.Pair, movable bool) (*drifttest.Books, *Reconciler) {
	r := newReconciler(p)
	b, table := drifttest.BarrierOnlyLedger(p, r.Owners, movable)
	r.HTTP, r.Table = &http.Client{Transport: b}, table
	return b, r
}

// Without books the barrier's rows alone are judged: what they prove is repaired, and what they do not is a person's.
func TestWithoutBooksOnlyWhatTheBarrierProvesIsRepaired(t *testing.T) {
	const committed, aborted = 12, 10 // every seventh from the third is aborted
	for _, tc := range []struct {
		name    string
		row     int
		movable bool
		ops     map[string]string
		want    string // of each finding its region, class, and what may be done
	}{
		{"all is there", committed, false, map[string]string{"try": "try", "confirm": "confirm"}, ""},
		{"tried, and the confirm was lost", committed, false, map[string]string{"try": "try"}, "east D01 repaired, west D01 repaired"},
		{"never tried; a copy needs no try, and the same barrier answers for it", committed, false, nil, "east D13 left, west D01 repaired"},
		{"the try's row keeps a late one away", committed, false, map[string]string{"try": "fence"}, "east D13 left, west D01 repaired"},
		{"tried, and the cancel was lost", aborted, false, map[string]string{"try": "try"}, "east D02 repaired"},
		{"the same, and the hold may have moved away", aborted, true, map[string]string{"try": "try"}, "east D02 left"},
		{"nothing was held", aborted, false, nil, ""},
		{"a late try is kept away", aborted, false, map[string]string{"try": "fence"}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := drifttest.NewPair(t, 40, 0)
			p.Copied()
			b, r := bare(p, tc.movable)
			key := string(p.Rows[tc.row].Gid) + " 01"
			in := b.Has[key]
			in.Ops = tc.ops
			b.Has[key] = in
			rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
			if err != nil || rep.Branches == 0 {
				t.Fatalf("%+v, %v", rep, err)
			}
			var got []string
			for _, f := range rep.Findings {
				end := "left"
				if f.Repair != "" {
					end = "repaired"
				}
				got = append(got, f.Region+" "+string(f.Class)+" "+end)
			}
			if slices.Sort(got); strings.Join(got, ", ") != tc.want {
				t.Errorf("found %q, want %q", got, tc.want)
			}
		})
	}
}

// A person who has seen that the hold stands has the cancel sent; nothing else can be done of it but to leave it.
func TestALostCancelThatTheBarrierDoesNotProveIsSentByAPerson(t *testing.T) {
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b, r := bare(p, true)
	key := string(p.Rows[10].Gid) + " 01"
	in := b.Has[key]
	in.Ops = map[string]string{"try": "try"}
	b.Has[key] = in
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	list, err := Save(t.Context(), a, rep.Findings, time.Now())
	if err != nil || len(list) != 1 || list[0].Status != Quarantined || !slices.Equal(list[0].Options(), []string{Accept, Cancel}) {
		t.Fatalf("%+v, %v", list, err)
	}
	var sent []string
	r.HTTP = &http.Client{Transport: drifttest.Heard{Paths: &sent}}
	if err := r.Decide(t.Context(), a, &list[0], Decision{What: Cancel, Reason: "the hold stands", Who: "ann"}); err != nil || list[0].Status != Repaired {
		t.Fatalf("%+v, %v", list[0], err)
	}
	if len(sent) != 1 || !strings.HasSuffix(sent[0], "/cancel") {
		t.Errorf("sent %q", sent)
	}
}

// TestARecordThatNoChainProvesMovesNoMoney: somebody writes a committed transaction into a journal, with a credit to a copy. A copy has no hold
// to compare it with, and a person decides.
func TestARecordThatNoChainProvesMovesNoMoney(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	_, r := bare(p, false)
	var forger sample.Maker
	forger.Epoch = 101
	forged := forger.Row(sample.Payment{Gid: "{t0}forged", BegunAt: drifttest.Base + 50})
	if err := p.West.Journal.Append(t.Context(), []engine.Row{forged}); err != nil {
		t.Fatal(err)
	}
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	lost := 0
	for _, f := range rep.Findings {
		if f.Repair != "" {
			t.Errorf("it would be repaired: %+v", f)
		}
		if f.Class != LostConfirm {
			continue
		}
		lost++
		f.Status = Quarantined
		if !slices.Equal(f.Options(), []string{Accept, Confirm}) {
			t.Errorf("a person may %v", f.Options())
		}
		var sent []string
		r.HTTP = &http.Client{Transport: drifttest.Heard{Paths: &sent}}
		if _, err := r.repairer().AsDecided(t.Context(), &f); err != nil || len(sent) != 1 || !strings.HasSuffix(sent[0], "/apply") {
			t.Errorf("a person has it sent: %q, %v", sent, err)
		}
	}
	if lost == 0 {
		t.Fatalf("it is not found: %+v", rep.Findings)
	}
}

// hiccup is a region that leaves questions for records unanswered.
type hiccup struct{ *drifttest.Pair }

// Get is Asker's.
func (h hiccup) Get(ctx context.Context, region, path string) ([]byte, error) {
	if strings.HasPrefix(path, "/v1/drift/row") {
		return nil, errors.New("503")
	}
	return h.Pair.Get(ctx, region, path)
}

// TestAQuestionWithoutAnAnswerProvesNothingOfARecord: a lost confirm keeps its repair, which the next look finds; this one says that it has
// not seen all.
func TestAQuestionWithoutAnAnswerProvesNothingOfARecord(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b, r := bare(p, false)
	key := string(p.Rows[12].Gid) + " 01"
	in := b.Has[key]
	in.Ops = map[string]string{"try": "try"}
	b.Has[key] = in
	r.Ask = hiccup{p}
	if rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000); err != nil || len(rep.Findings) != 0 || len(rep.Skipped) == 0 {
		t.Errorf("without an answer: %+v, %v", rep, err)
	}
	r.Ask = p
	if rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000); err != nil || len(rep.Findings) != 2 || rep.Findings[0].Repair == "" || len(rep.Skipped) != 0 {
		t.Errorf("with one: %+v, %v", rep, err)
	}
}

// cleaned is heard, with a barrier that has deleted rows by age.
type cleaned struct{ drifttest.Heard }

func (c cleaned) RoundTrip(r *http.Request) (*http.Response, error) {
	if len(*c.Paths) > 0 || !strings.HasSuffix(r.URL.Path, protocol.Inspect) {
		return c.Heard.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode([]protocol.Inspected{{KeptSinceMillis: drifttest.Base + 1_000_000}})
	return w.Result(), err
}

func TestOnlyAnOperatorResendsABranchWhoseRowsMayBeCleaned(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	_, r := bare(p, false)
	var sent []string
	r.HTTP = &http.Client{Transport: cleaned{drifttest.Heard{Paths: &sent}}}
	f := &Finding{Class: LostConfirm, Status: Open, Region: "west", Participant: "ledger", Gid: string(p.Rows[12].Gid), Branch: "01"}
	findings.Propose(f, "send the confirm again", findings.Resend{Path: "/pay/confirm", Commit: true})
	if _, err := r.repairer().Repair(t.Context(), f); !errors.Is(err, ErrRefused) || len(sent) > 0 {
		t.Errorf("an automatic repair sent %q; error: %v", sent, err)
	}
	f.Status = Quarantined
	if _, err := r.repairer().Repair(t.Context(), f); err != nil || len(sent) != 1 {
		t.Errorf("an operator's repair sent %q; error: %v", sent, err)
	}
}
