package barrier_test

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestAdoptChecksTheSnapshotFormat(t *testing.T) {
	ctx := t.Context()
	db, err := barrier.OpenSQLite(ctx, filepath.Join(t.TempDir(), "barrier.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}()
	if err := barrier.Migrate(ctx, db, barrier.SQLite); err != nil {
		t.Fatal(err)
	}
	b, err := barrier.New(db, barrier.SQLite, barrier.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Release(ctx, 7, 200, func(*sql.Tx, []barrier.Row) (json.RawMessage, error) { return nil, nil }); err != nil {
		t.Fatal(err)
	}
	if raw, err := b.Released(ctx, 7, 200); err != nil || !bytes.Contains(raw, []byte(`"version":1`)) {
		t.Errorf("the snapshot is %s (%v), want version 1", raw, err)
	}
	for _, c := range []struct {
		snapshot string
		want     error
	}{
		{`{"slot":7,"epoch":200,"version":3}`, format.ErrNewer},
		{`{"slot":7,"epoch":200,"rows":"another type","version":3}`, format.ErrNewer},
		{`{"slot":7,"epoch":200,"version":"two"}`, barrier.ErrInvalid},
		{`{"slot":7,"epoch":200}`, nil},
	} {
		err := b.Adopt(ctx, 7, 202, []byte(c.snapshot), func(*sql.Tx, json.RawMessage, []barrier.Row, []barrier.Row) error { return nil })
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.snapshot, err, c.want)
		}
		homes, err := b.State(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if homes[7].Here != (c.want == nil) {
			t.Errorf("%s: the slot is %+v", c.snapshot, homes[7])
		}
	}
}
