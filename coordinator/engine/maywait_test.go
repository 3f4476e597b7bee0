package engine

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// writesOf empties a queue as the journal's loop does, and describes each write.
func writesOf(q *rowQueue) string {
	var writes []string
	for began := time.Now(); q.len() > 0; {
		rows, wait := q.take(50*time.Millisecond, journalBatchRows)
		gids := ""
		for _, row := range rows {
			gids += string(row.Gid)
		}
		if gids != "" {
			writes = append(writes, fmt.Sprint(gids, " at ", time.Since(began)))
		}
		time.Sleep(wait)
	}
	return strings.Join(writes, ", ")
}

func TestRowsThatMayWait(t *testing.T) {
	open, finished := Row{Gid: "a", MayWait: true}, Row{Gid: "a", MayWait: true, Finish: record.Head{Seq: 2}}
	elsewhere := Row{Gid: "b", Slot: 1, MayWait: true}
	for name, c := range map[string]struct {
		rows, failed []Row
		drains       bool
		want         string
	}{
		"a decision waits for its finish":       {rows: []Row{open, elsewhere, finished}, want: "a at 250ms, b at 1s"},
		"another row takes its slot along":      {rows: []Row{open, elsewhere, {Gid: "c"}}, want: "ac at 50ms, b at 1s"},
		"a finish does not delay its decision":  {rows: []Row{{Gid: "a"}, finished}, want: "a at 50ms"},
		"nor a decision whose write has failed": {rows: []Row{finished}, failed: []Row{{Gid: "a"}}, want: "a at 50ms"},
		"a drain flushes all":                   {rows: []Row{open, elsewhere}, drains: true, want: "ab at 0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newRowQueue()
			q.put(c.rows)
			q.putBack(c.failed)
			if c.drains {
				q.flushNow()
			}
			if got := writesOf(q); got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		})
	}
}
