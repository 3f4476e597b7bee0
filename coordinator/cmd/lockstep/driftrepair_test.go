package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// TestManyRepairsThatAreAlikeAreOneAct: the audit is in the arbiter, and after a restore there may be millions. Each is named, and tried.
func TestManyRepairsThatAreAlikeAreOneAct(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	var lost []reconcile.Finding
	for i := range 2*control.RepairGroupMax + control.RepairGroupMin - 1 {
		lost = append(lost, reconcile.Finding{Class: reconcile.LostConfirm, Region: "east", Participant: "gone", Gid: fmt.Sprintf("gid-%d", i), Branch: "01", Text: "lost", Repair: "send it again", Evidence: []byte(`{"path":"/pay/confirm"}`)})
	}
	if _, err := reconcile.Save(t.Context(), w.arbiter, lost, time.Now()); err != nil {
		t.Fatal(err)
	}
	if out, code := w.command("drift", "apply", "--who", "ann"); code != exitFailure {
		t.Fatalf("a participant that is none takes them: %s", out)
	}
	audit := w.audit()
	if begun, ended := strings.Count(audit, "ann drift apply "), strings.Count(audit, "ann drift applied "); begun != 2+control.RepairGroupMin-1 || ended != begun {
		t.Errorf("%d lines begin, %d end", begun, ended)
	}
	for _, want := range []string{"gid-7 01", fmt.Sprintf("0 of %d not done", control.RepairGroupMax)} {
		if !strings.Contains(audit, want) {
			t.Errorf("%q is not in the audit", want)
		}
	}
}

// TestApplyGoesOnWithWhatIsNotListed: it looks at the time of which more was found, and says that it is done where nothing is left.
func TestApplyGoesOnWithWhatIsNotListed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	now := time.Now().UnixMilli()
	rest := reconcile.Finding{Class: reconcile.SetBack, Region: "east", Participant: "wallets", Rest: reconcile.Open, Of: reconcile.Span{From: now - 20_000, To: now - 1000}, Text: "more", Repair: "list the next ones"}
	if _, err := reconcile.Save(t.Context(), w.arbiter, []reconcile.Finding{rest}, time.Now()); err != nil {
		t.Fatal(err)
	}
	if out := w.must("drift", "plan"); !strings.Contains(out, "NOT LISTED") {
		t.Error(out)
	}
	if out := w.must("drift", "apply"); !strings.Contains(out, "0 repaired") {
		t.Error(out)
	}
	if out := w.must("drift", "list"); !strings.Contains(out, "no finding is open") {
		t.Error(out)
	}
}
