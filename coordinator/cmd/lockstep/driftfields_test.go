package main

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

func TestDriftCommandsPrintTheFieldAndBothValues(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	found := []reconcile.Finding{{Class: reconcile.EffectMissing, Region: "east", Account: "ann", Text: "its entry was altered", Repair: "write it again", Evidence: []byte("{}"),
		Differences: []rowdiff.Difference{rowdiff.Of("lockstep_entry.amount", 4451, 4450)}}}
	found, err := reconcile.Save(t.Context(), w.arbiter, found, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"drift", "list"}, {"drift", "plan"}, {"drift", "show", found[0].ID}} {
		out, _ := w.command(command...)
		for _, want := range []string{"ann", "lockstep_entry.amount", "4451", "4450"} {
			if !strings.Contains(out, want) {
				t.Errorf("%v does not print %q:\n%s", command, want, out)
			}
		}
	}
}
