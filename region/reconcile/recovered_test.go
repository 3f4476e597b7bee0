package reconcile

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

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
		if got := r.overNow(t.Context(), posted.Finding(TxMissing, "east", "ledger")); got != c.closed {
			t.Errorf("%s: closed is %t", c.name, got)
		}
	}
}

func TestAJournalCountsAsRefilledOnlyAtItsForcedSeal(t *testing.T) {
	p := drifttest.NewPair(t, 40, 0)
	last := p.Rows[39]
	f := &Finding{Class: SetBack, Region: "east", Slot: last.Slot, Evidence: fmt.Appendf(nil, `{"seq":%d}`, last.Finish.Seq)}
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
