package journal

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// TestWhatWasLostTogetherIsRestoredTogether: the events of transactions that were under way side by side lie between each other. What
// continues nothing is left out with all that continues it, and keeps nothing else out.
func TestWhatWasLostTogetherIsRestoredTogether(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		m := sample.Maker{Epoch: 101}
		rows := m.Beside(sample.Payment{Gid: "{a}1", BegunAt: begin}, sample.Payment{Gid: "{a}2", BegunAt: begin}, sample.Payment{Gid: "{a}3", BegunAt: begin},
			sample.Payment{Gid: "{b}1", BegunAt: begin})
		forged := rows[1]
		forged.Decision.Chain[0]++
		for _, x := range []struct {
			name string
			rows []engine.Row
			want []txn.Gid // that are not restored
		}{
			{"one is missing", []engine.Row{rows[0], rows[2], rows[3]}, []txn.Gid{"{a}1", "{a}3"}},
			{"two of one number", []engine.Row{rows[0], rows[1], forged, rows[2]}, []txn.Gid{"{a}1", "{a}2", "{a}2", "{a}3"}},
			{"all", rows, nil},
			{"again", rows, nil},
			{"forged", []engine.Row{forged}, []txn.Gid{"{a}2"}},
		} {
			var list []*engine.Row
			for i := range x.rows {
				list = append(list, &x.rows[i])
			}
			refused, err := j.Restore(t.Context(), list...)
			var got []txn.Gid
			for _, r := range refused {
				got = append(got, r.Gid)
			}
			if err != nil || !slices.Equal(got, x.want) {
				t.Fatalf("%s: refused %v, %v; want %v", x.name, got, err, x.want)
			}
			for i := range x.rows {
				if r, err := j.Row(t.Context(), x.rows[i].Gid); err != nil || x.name != "forged" && (r != nil) == slices.Contains(x.want, x.rows[i].Gid) {
					t.Errorf("%s: %q is %+v, %v", x.name, x.rows[i].Gid, r, err)
				}
			}
		}
		if events, err := j.EventsAfter(t.Context(), 1, rows[0].Slot, 0, 100); err != nil || len(events) != 6 {
			t.Errorf("the chain has %d events, %v", len(events), err)
		}
	})
}
