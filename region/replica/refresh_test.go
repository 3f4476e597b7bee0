package replica

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// After the promotion of an asynchronous standby, a pool can reconnect without failing any statement.
func TestEventsThatTheJournalLosesWhileItRunsAreReadAgain(t *testing.T) {
	t.Parallel()
	d := &deployment{t: t, brokers: embedded, url: databaseOf["sqlite"], suffix: "lost"}
	east, west := d.region("east"), d.region("west")
	d.start()
	execute := journalOf(t, west)
	loseEverything := func() {
		execute("DELETE FROM lockstep_journal; DELETE FROM lockstep_event; DELETE FROM lockstep_watermark; DELETE FROM lockstep_offset;")
	}

	rows := east.pay("idle", 20)
	west.has(rows)
	eventually(t, "west has noted every event", func() string {
		if status := west.originOf(east); status.LagEvents > 0 {
			return "it lags"
		}
		return ""
	})
	loseEverything()
	west.has(rows)

	loseEverything()
	rows = append(rows, east.pay("later", 20)...)
	west.has(rows)
}

// A journal that loses a truncation has the failed region's late events again. They must not block the next epoch's.
func TestATruncationThatTheJournalLosesIsMadeAgain(t *testing.T) {
	t.Parallel()
	d := &deployment{t: t, brokers: embedded, url: databaseOf["sqlite"], suffix: "cut"}
	east, west := faulty(d)
	execute := journalOf(t, west)
	rows := east.tagged("a", 0, 4)
	old, n := eventsOf(rows), rows[0].Slot
	seal := forcedSeal(&old[5])
	_, next := numbered(old[5].Head, uint64(seal.Epoch.Next(east.index)), east.tagged("a", 100, 3))
	var backUp, restore strings.Builder
	for _, table := range []string{"journal", "event", "watermark", "offset", "cut", "divergence"} {
		fmt.Fprintf(&backUp, "CREATE TABLE saved_%[1]s AS SELECT * FROM lockstep_%[1]s;", table)
		fmt.Fprintf(&restore, "DELETE FROM lockstep_%[1]s; INSERT INTO lockstep_%[1]s SELECT * FROM saved_%[1]s;", table)
	}

	east.events(old...)
	west.chainIs(east.index, n, old)
	execute(backUp.String())
	d.seals.add(n, seal)
	east.events(next...)
	west.chainIs(east.index, n, slices.Concat(old[:6], next))
	eventually(t, "west has noted every event", func() string {
		if status := west.originOf(east.area); status.LagEvents > 0 {
			return "it lags"
		}
		return ""
	})

	execute(restore.String())
	west.chainIs(east.index, n, slices.Concat(old[:6], next))
	west.diverged(east.index, n, old[6:])
}

// journalOf returns a function that runs statements in one transaction on a region's SQLite journal.
func journalOf(t *testing.T, a *area) func(statements string) {
	db, err := sql.Open("sqlite", "file:"+strings.TrimPrefix(a.url, "sqlite:")+"?_pragma=busy_timeout(5000)&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return func(statements string) {
		if _, err := db.ExecContext(t.Context(), "BEGIN IMMEDIATE; "+statements+" COMMIT"); err != nil {
			t.Fatal(err)
		}
	}
}
