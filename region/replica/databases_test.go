package replica

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// spread gives a region two journal databases, and returns a function that takes the second down or brings it back.
func (a *area) spread(t *testing.T) (setDown func(bool)) {
	dir := t.TempDir()
	j, err := journal.OpenAll(t.Context(), []string{"sqlite:" + dir + "/0", "sqlite:" + dir + "/1"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	second, err := sql.Open("sqlite", "file:"+dir+"/1?_pragma=busy_timeout(9000)")
	if err := errors.Join(err, j.PairIdentity(t.Context(), 7)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(j.Close(), second.Close()); err != nil {
			t.Error(err)
		}
	})
	a.journal = j
	return func(isDown bool) {
		if _, err := second.Exec("UPDATE lockstep_offset SET next_offset = 7 + ? WHERE origin = -1 AND part = 1", isDown); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the probe notices", func() string {
			if err := j.CheckSlot(slot.Count - 1); (err != nil) != isDown {
				return fmt.Sprint(err)
			}
			return ""
		})
	}
}

func inFirstDatabase(rows []engine.Row) []engine.Row {
	return slices.DeleteFunc(slices.Clone(rows), func(r engine.Row) bool { return slot.ShardOf(r.Slot, 2) != 0 })
}

func TestSpreadJournalReplicatesTheSlotsOfItsWorkingDatabases(t *testing.T) {
	t.Parallel()
	d := &deployment{t: t, brokers: embedded, suffix: "spread", url: func(t testing.TB) string { return "sqlite:" + t.TempDir() + "/j" }}
	east, west := d.region("east"), d.region("west")
	setDown := east.spread(t)
	d.start()
	east.has(west.pay("before", 50))
	west.has(east.pay("before", 50))

	setDown(true)
	if err := east.service.Refresh(t.Context()); !slot.IsPartial(err) || strings.Contains(east.logs.String(), "has lost events") {
		t.Errorf("unread watermarks count as lost: %v", err)
	}
	if heads, err := west.service.Received(t.Context(), east.name); err == nil {
		t.Errorf("%d heads pass for all", len(heads))
	}
	var received, sent []engine.Row
	for _, round := range []string{"down", "restarted"} {
		if round == "restarted" {
			east.stop()
			east.start()
		}
		received = append(received, west.pay(round, 50)...)
		sent = append(sent, east.rows(round, 50)...)
		east.append(inFirstDatabase(sent)...)
		east.has(inFirstDatabase(received))
		west.has(inFirstDatabase(sent))
	}
	eventually(t, "east acknowledges its working slots", func() string {
		acks, err := west.journal.Acknowledged(t.Context(), west.index)
		if slices.ContainsFunc(inFirstDatabase(received), func(r engine.Row) bool { return acks[east.index][r.Slot] < r.Finish.Seq }) {
			return fmt.Sprint("not all: ", err)
		}
		return ""
	})

	west.server.Close() // Only the database's own Kafka offset can bring its events now.
	setDown(false)
	east.append(sent...)
	east.has(received)
	west.has(sent)
}

func TestSpreadJournalsReturnedDatabaseAcknowledgesNoVoidEvent(t *testing.T) {
	t.Parallel()
	d := &deployment{t: t, brokers: embedded, suffix: "void", url: func(t testing.TB) string { return "sqlite:" + t.TempDir() + "/j" }}
	east, west := d.region("east"), d.region("west")
	setDown := east.spread(t)
	const intact, cut = slot.Count - 2, slot.Count - 1
	if _, err := east.journal.Cut(t.Context(), cut, slot.Seal{Epoch: slot.Epoch(100 + east.index), Forced: true}); err != nil {
		t.Fatal(err)
	}
	setDown(true)
	d.start()
	service := east.service
	east.stop() // The peer's answer thus comes before the publisher's next read of the cuts.
	setDown(false)
	heads := []eventlog.Head{{Slot: intact, Head: record.Head{Seq: 5}}, {Slot: cut, Head: record.Head{Seq: 5}}}
	if err := service.acknowledged(t.Context(), west.index, heads); err != nil {
		t.Fatal(err)
	}
	acks, err := east.journal.Acknowledged(t.Context(), east.index)
	if got := acks[west.index]; err != nil || got[intact] != 5 || got[cut] != 0 {
		t.Errorf("acknowledged %d intact and %d void events: %v", got[intact], got[cut], err)
	}
}
