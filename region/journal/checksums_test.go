package journal

import (
	"fmt"
	"maps"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// onePerSecond fills a journal with five transactions.
func onePerSecond(t *testing.T, j *Journal) (rows []engine.Row) {
	t.Helper()
	maker := sample.Maker{Epoch: 101}
	for i := range int64(5) {
		rows = append(rows, maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint("paid", i)), BegunAt: begin + i*1000}))
	}
	if err := j.Append(t.Context(), rows); err != nil {
		t.Fatal(err)
	}
	return rows
}

func TestEveryColumnChangesTheChecksumOfItsSecond(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		row := onePerSecond(t, j)[2]
		read := func() map[int64]int64 {
			sums, err := j.Checksums(t.Context(), 0, 2*begin)
			if err != nil || len(sums) != 5 {
				t.Fatalf("checksums %v: %v", sums, err)
			}
			return sums
		}
		changes := []string{"decision_chain = finish_chain", "finish_chain = NULL", "closed = progress", "progress = gid", "gid = decision_chain"}
		for _, column := range []string{"slot", "mode", "phase", "begun_at", "decided_at", "finished_at", "decision_seq", "decision_epoch", "finish_seq", "finish_epoch"} {
			changes = append(changes, column+" = "+column+" + 1")
		}
		second := row.FinishedAt / 1000
		for _, change := range changes {
			before := read()
			if _, err := j.all[0].write.ExecContext(t.Context(), j.all[0].d.bind("UPDATE lockstep_journal SET "+change+" WHERE finished_at BETWEEN ? AND ?"), row.FinishedAt, row.FinishedAt+1); err != nil {
				t.Fatal(err)
			}
			after := read()
			if after[second] == before[second] {
				t.Errorf("%s has left the checksum as it was", change)
			}
			if after[second] = before[second]; !maps.Equal(before, after) {
				t.Errorf("%s has changed the checksum of another second", change)
			}
		}
	})
}

func TestReach(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		rows := onePerSecond(t, j)
		for transactions, want := range map[int]int64{1: rows[3].FinishedAt, 4: rows[0].FinishedAt, 5: 7} {
			if got, err := j.Reach(t.Context(), 7, rows[4].FinishedAt, transactions); err != nil || got != want {
				t.Errorf("%d transactions reach back to %d, want %d: %v", transactions, got, want, err)
			}
		}
	})
}

func TestTrimmedBefore(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		rows := onePerSecond(t, j)
		for _, c := range []struct{ cutoff, want int64 }{{rows[0].FinishedAt, 0}, {rows[3].FinishedAt, rows[2].FinishedAt + 1}} {
			if _, err := j.Trim(t.Context(), c.cutoff, 0, 100); err != nil {
				t.Fatal(err)
			}
			if got, err := j.TrimmedBefore(t.Context()); err != nil || got != c.want {
				t.Errorf("after a trim before %d: got %d, want %d: %v", c.cutoff, got, c.want, err)
			}
		}
	})
}
