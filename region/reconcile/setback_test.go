package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// TestAForgedRecordIsNotDoneWithWhatARestoreHasLost: whoever has all that is lost done again is not to make money by a record that no chain
// proves. It says so, and is decided alone.
func TestAForgedRecordIsNotDoneWithWhatARestoreHasLost(t *testing.T) {
	for _, home := range []string{"east", "north"} { // its own account, and a copy
		t.Run(home, func(t *testing.T) {
			a, _ := arbitertest.Start(t)
			r, p, lost := lostAllOf(t, home)
			r.Regions, findings.ListedMax = []string{"east"}, 100
			lost.setBack()
			forged := string(p.Rows[12].Gid)
			p.East.Behind("UPDATE lockstep_journal SET closed = CAST(replace(closed, 'user-0', 'uzer-0') AS BLOB) WHERE gid = ?", []byte(forged))
			for range 2 { // also when it is found again
				standing := look(t, r, a)
				at := slices.IndexFunc(standing, func(f Finding) bool { return f.Gid == forged })
				if at < 0 || standing[at].Class != SetBack || standing[at].Repair != "" || !strings.Contains(standing[at].Text, "no chain proves") {
					t.Fatalf("%+v", standing[max(at, 0)])
				}
				for i := range standing {
					alike := standing[i].Alike(standing, Confirm)
					if i != at && slices.ContainsFunc(alike, func(f *Finding) bool { return f.Gid == forged }) || home == "east" && len(alike) < compare.SetBackMin {
						t.Errorf("%d are decided with %s, and may be it", len(alike), standing[i].Gid)
					}
				}
			}
		})
	}
}

// MarkSetBack has the books say that they have nothing of any branch.
func (b taking) setBack() {
	for key, in := range b.Has {
		in.Ops, in.Books = nil, &protocol.Books{}
		b.Has[key] = in
	}
}

// TestTheRestOfADatabaseThatWasSetBackStaysThat: looked at by itself, each of few payments looks as if it had never been tried. Whoever has all of
// them done has all done, and what is accepted stays so.
func TestTheRestOfADatabaseThatWasSetBackStaysThat(t *testing.T) {
	for _, what := range []string{Confirm, Accept} {
		t.Run(what, func(t *testing.T) {
			a, _ := arbitertest.Start(t)
			r, _, lost := lostAllOf(t, "east")
			r.Regions = []string{"east"}
			lost.setBack()
			standing := look(t, r, a)
			if len(standing) != findings.ListedMax+1 || standing[0].Class != SetBack {
				t.Fatalf("%d stand: %+v", len(standing), standing)
			}
			first := slices.IndexFunc(standing, func(f Finding) bool { return f.Rest == "" })
			for _, f := range append(standing[first].Alike(standing, what), &standing[first]) {
				if err := r.Decide(t.Context(), a, f, Decision{What: what}); err != nil {
					t.Fatal(err)
				}
			}
			for at := drifttest.Base; at < drifttest.Base+100; at += 5 { // fewer than tell a database that was set back
				scanned, err := r.scanner().Rescan(t.Context(), at, at+5)
				if err != nil {
					t.Fatal(err)
				}
				found, err := Save(t.Context(), a, scanned, time.Now())
				if err != nil {
					t.Fatal(err)
				}
				for _, f := range found {
					if f.Class != SetBack || what == Accept && f.Stands() {
						t.Errorf("%+v", f)
					}
				}
			}
		})
	}
}
