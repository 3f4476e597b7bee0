package barrier

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"
)

func TestOpsDoesNotWaitForSQLitesWriter(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	db, err := OpenSQLite(ctx, filepath.Join(t.TempDir(), "barrier.db"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := New(db, SQLite, Options{})
	if err == nil {
		err = Migrate(ctx, db, SQLite)
	}
	if err != nil {
		t.Fatal(err)
	}
	writer, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	_, err = b.Ops(ctx, []BranchKey{{Gid: "g", Branch: "01"}})
	if err := errors.Join(err, writer.Rollback(), db.Close()); err != nil {
		t.Fatal(err)
	}
}
