package takeover

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// An event of a newer version may be a commit. Skipping it would let the owner abort the transaction.
func TestADivergedEventOfANewerFormatIsNotSkipped(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "journal.db")
	j, err := journal.Open(t.Context(), "sqlite:"+file)
	check(err)
	db, err := sql.Open("sqlite", file)
	check(err)
	defer func() { check(errors.Join(db.Close(), j.Close())) }()
	event, err := proto.Marshal(&recordpb.Event{FormatVersion: 1000})
	check(err)
	_, err = db.ExecContext(t.Context(), "INSERT INTO lockstep_divergence (origin, slot, seq, at, reason, event, epoch, gid, seal) VALUES (1, 7, 1, 1, '', ?, 101, ?, 101)", event, []byte("g"))
	check(err)
	s := &Service{Dependencies: Dependencies{Journal: j.Merged()}}
	if _, err := s.DivergedDecision(t.Context(), 1, 7, "g"); !errors.Is(err, format.ErrNewer) {
		t.Errorf("got %v, want ErrNewer", err)
	}
	if tx, err := s.DivergedDecision(t.Context(), 1, 7, "other"); tx != nil || err != nil {
		t.Errorf("another gid: got %v, %v", tx, err)
	}
}
