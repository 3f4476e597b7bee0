package journal

import (
	"context"
	"database/sql"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
)

func init() { quietFor = 0 }

// splitUntil interrupts a split after some reports.
func splitUntil(t *testing.T, reports int, from, to []string) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	return Split(ctx, from, to, func(string) {
		if reports--; reports == 0 {
			cancel()
		}
	})
}

func TestSplitKeepsEveryRowAndLeavesOneJournal(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, one, two, abandoned, four := t.Context(), []string{databases["sqlite"](t)}, fresh(2), fresh(2), fresh(4)
		old := openPaired(t, 7, one...)
		fillTables(t, old, skewedRows(60))
		succeed(t, old.AppendBatch(ctx, skewedRows(1), 5, 0, 9))
		want := contentOf(t, old)
		wantFailure(t, splitUntil(t, -1, one, []string{one[0], two[1]}), "the old journal was not changed")

		wantFailure(t, splitUntil(t, 2, one, abandoned), "repeat it")
		wantFailure(t, old.Append(ctx, payments("late", 1)), "lockstep_journal")
		wantUnopened(t, "was retired", one...)
		for reports := 1; reports <= 4; reports++ {
			wantFailure(t, splitUntil(t, reports, one, two), "repeat it")
			wantUnopened(t, "incomplete copy", two...)
		}
		succeed(t, splitUntil(t, -1, one, two))
		wantFailure(t, splitUntil(t, -1, one, abandoned), "already been split")
		wantUnopened(t, "incomplete copy", abandoned...)
		middle := openAll(t, two...)
		middle.stopProbes()
		wantContent(t, middle, want)

		wantFailure(t, splitUntil(t, -1, two, four[:3]), "multiple")
		succeed(t, splitUntil(t, -1, two, four))
		wantFailure(t, middle.Append(ctx, payments("late", 1)), "lockstep_journal")
		j := openAll(t, four...)
		wantIdentity(t, j, Identity{ID: 7, Paired: true})
		wantContent(t, j, want)
		if counters, err := j.Databases()[3].Batches(ctx); err != nil || counters[5] != 9 {
			t.Errorf("the receipts would show a loss: %v, %v", counters, err)
		}
		later := payments("later", 50)
		mustAppend(t, j, later...)
		succeed(t, splitUntil(t, -1, two, four))
		mustHave(t, j, later...)
	})
}

func TestSplitReplacesALostTargetUntilTheFirstStart(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		from, first, second := fresh(1), fresh(3), fresh(2)
		old := openPaired(t, 7, from...)
		fillTables(t, old, skewedRows(20))
		want := contentOf(t, old)
		wantFailure(t, splitUntil(t, 4, from, []string{first[0], second[0]}), "mark the copy")
		succeed(t, splitUntil(t, -1, from, []string{first[1], second[0]}))
		wantUnopened(t, "first start after a split requires every database", first[1], "postgres://"+closedAddress(t)+"/down")

		last := []string{first[1], second[1]}
		wantUnopened(t, "repeat lockstep journal split to fill it", last...)
		wantFailure(t, splitUntil(t, 2, from, last), "repeat it")
		wantUnopened(t, "incomplete copy", first[1], second[0])
		succeed(t, splitUntil(t, -1, from, last))
		wantUnopened(t, "different splits", first[0], second[0])
		wantContent(t, openAll(t, last...), want)

		wantUnopened(t, "different splits", first[1], second[0])
		wantFailure(t, splitUntil(t, -1, from, []string{first[2], second[0]}), "already been split")
		wantFailure(t, splitUntil(t, -1, from, []string{first[2], second[1]}), "has been used")
		wantContent(t, openAll(t, last...), want)
	})
}

func TestSplitKeepsAUsedTargetBesideARestoredOne(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		from, to := fresh(1), fresh(3)
		fillTables(t, openPaired(t, 7, from...), skewedRows(20))
		succeed(t, splitUntil(t, -1, from, to))
		used := openAll(t, to...)
		want := contentOf(t, used)
		succeed(t, used.all[2].changeIdentity(t.Context(), replaceStored, func(map[int]int64) (map[int]int64, error) {
			return map[int]int64{partStage: stageUnused}, nil
		}))
		wantFailure(t, splitUntil(t, -1, from, []string{to[0], fresh(1)[0], to[2]}), "has been used")
		wantContent(t, openAll(t, to...), want)
	})
}

// closedAddress returns the address of a listener that closes every connection.
func closedAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() {
		succeed(t, listener.Close())
		accepting.Wait()
	})
	return listener.Addr().String()
}

func TestSplitRefusesACopyThatDiffers(t *testing.T) {
	file := databases["sqlite"]
	from, to := []string{file(t)}, []string{file(t), file(t)}
	fillTables(t, openAll(t, from...), skewedRows(20))
	target := openAll(t, to[0])
	wantFailure(t, splitUntil(t, 2, from, to), "repeat it")
	_, err := target.all[0].write.ExecContext(t.Context(), "UPDATE lockstep_journal SET begun_at = 1")
	succeed(t, err)
	wantFailure(t, splitUntil(t, -1, from, to), "differ from the source's")

	to[0] = file(t)
	succeed(t, splitUntil(t, -1, from, to))
	j := openAll(t, to...) // Like a seed, the source had no identity.
	succeed(t, j.InitIdentity(t.Context(), 3))
	wantIdentity(t, j, Identity{ID: 3})
}

func TestSplitKnowsEveryColumn(t *testing.T) {
	var known, stored []string
	for _, table := range splitTables {
		for column := range strings.SplitSeq(table.columns, ", ") {
			known = append(known, table.name+"."+column)
		}
	}
	const query = "SELECT m.name || '.' || c.name FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.type = 'table' AND m.name LIKE 'lockstep%' AND m.name <> 'lockstep_journal_version' ORDER BY 1"
	succeed(t, open(t, databases["sqlite"](t)).all[0].eachRow(t.Context(), query, nil, func(rows *sql.Rows) error {
		stored = append(stored, "")
		return rows.Scan(&stored[len(stored)-1])
	}))
	if slices.Sort(known); !slices.Equal(known, stored) {
		t.Errorf("a split copies %v of %v", known, stored)
	}
}

func TestSplitRefusesARowInTheWrongSlot(t *testing.T) {
	file := databases["sqlite"]
	from := file(t)
	j := openAll(t, from)
	mustAppend(t, j, payments("moved", 1)...)
	_, err := j.all[0].write.ExecContext(t.Context(), "UPDATE lockstep_journal SET slot = (slot + 512) % 1024")
	succeed(t, err)
	wantFailure(t, splitUntil(t, -1, []string{from}, []string{file(t), file(t)}), "repair it first; the old journal was not changed")
}
