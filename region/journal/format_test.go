package journal

import (
	"errors"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/region/format"
)

// inNewerFormat returns an intact row of an unknown format, whose decision follows previous.
func inNewerFormat(t *testing.T, row *engine.Row, previous record.Head) engine.Row {
	t.Helper()
	marker, err := proto.Marshal(&recordpb.Closed{FormatVersion: uint32(format.Record.Version) + 1})
	if err != nil {
		t.Fatal(err)
	}
	newer := *row
	newer.Closed = slices.Concat(row.Closed, marker)
	newer.Decision = previous.Next(row.Slot, row.DecisionEpoch, record.KindDecision, row.Gid, newer.Closed)
	newer.Finish = newer.Decision.Next(row.Slot, row.FinishEpoch, record.KindFinish, row.Gid, newer.Progress)
	return newer
}

func TestARepairWithAnUnreadableRowNamesTheFormat(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		newer := inNewerFormat(t, &payments("p", 1)[0], record.Head{Seq: 7}) // The journal lacks the previous event.
		if refused, err := j.Restore(t.Context(), &newer); !errors.Is(err, format.ErrNewer) {
			t.Errorf("a missing row: %d refused and %v, want ErrNewer", len(refused), err)
		}
		mustAppend(t, j, newer)
		if refused, err := j.Restore(t.Context(), &newer); !errors.Is(err, format.ErrNewer) {
			t.Errorf("the same row: %d refused and %v, want ErrNewer", len(refused), err)
		}
	})
}

func TestAnUnreadableRowDoesNotStopTheRepairOfOthers(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j, row := open(t, url), payments("p", 1)[0]
		newer := inNewerFormat(t, &payments("q", 1)[0], record.Head{Seq: 7})
		refused, err := j.Restore(t.Context(), &row, &newer)
		if err != nil || !slices.Equal(refused, []*engine.Row{&newer}) {
			t.Errorf("%d refused and %v, want only the unreadable row", len(refused), err)
		}
		if tx, err := j.Get(t.Context(), row.Gid); err != nil || tx == nil {
			t.Errorf("the readable row was not restored: %v", err)
		}
	})
}

func TestRowOfNewerFormatIsNeitherSkippedNorRepaired(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j, row := open(t, url), payments("p", 1)[0]
		newer := inNewerFormat(t, &row, record.Head{})
		mustAppend(t, j, newer)
		errs := map[string]error{}
		_, errs["Sound"] = j.Sound(t.Context(), &newer)
		_, _, errs["FinishedBetween"] = j.FinishedBetween(t.Context(), 0, math.MaxInt64, 10, func(*record.Tx, int) {})
		_, errs["Restore"] = j.Restore(t.Context(), &row)
		_, errs["Get after Restore"] = j.Get(t.Context(), row.Gid)
		for call, err := range errs {
			if !errors.Is(err, format.ErrNewer) {
				t.Errorf("%s: got %v, want ErrNewer", call, err)
			}
		}
	})
}

func TestDamageThatLooksLikeANewerFormatIsRepaired(t *testing.T) {
	record.SetFormat(record.CompressedFormat) // Only that format has a version to damage.
	row := payments("p", 1)[0]
	record.SetFormat(0)
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		mustAppend(t, j, row)
		misleading := 0
		for column, intact := range map[string][]byte{"closed": row.Closed, "progress": row.Progress} {
			for at := range intact {
				for flip := 1; flip < 256; flip++ {
					damaged, body := row, slices.Clone(intact)
					body[at] ^= byte(flip)
					if column == "closed" {
						damaged.Closed = body
					} else {
						damaged.Progress = body
					}
					if _, err := (&stored{row: damaged, body: 1}).tx(); format.MustKeep(err) {
						misleading++
						wantRepair(t, j, &damaged, &row)
						break
					}
				}
			}
		}
		if misleading == 0 {
			t.Error("no damage looked like a newer format")
		}
	})
}

func wantRepair(t *testing.T, j *Journal, damaged, intact *engine.Row) {
	t.Helper()
	db, reported := j.all[0], 0
	_, updateErr := db.write.ExecContext(t.Context(), db.d.bind("UPDATE lockstep_journal SET closed = ?, progress = ?"), damaged.Closed, damaged.Progress)
	isSound, soundErr := j.Sound(t.Context(), damaged)
	_, _, scanErr := j.ScanFinished(t.Context(), 0, math.MaxInt64, 10, func(*record.Tx, int) {}, func(*engine.Row, error) { reported++ })
	_, restoreErr := j.Restore(t.Context(), intact)
	_, getErr := j.Get(t.Context(), intact.Gid)
	if err := errors.Join(updateErr, soundErr, scanErr, restoreErr, getErr); err != nil || isSound || reported != 1 {
		t.Fatalf("sound: %v, reported %d times: %v", isSound, reported, err)
	}
}

func TestNegativeSchemaVersionIsRefused(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		if _, err := open(t, url).all[0].write.ExecContext(t.Context(), "UPDATE lockstep_journal_version SET version = -version"); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(t.Context(), url); !errors.Is(err, format.ErrMarker) {
			t.Errorf("got %v, want ErrMarker", err)
		}
	})
}
