package journal

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
)

func TestSpansOnSQLiteAreReadByOneStatementAndByIndex(t *testing.T) {
	j, err := Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := j.Close(); err != nil {
			t.Error(err)
		}
	})
	db := j.of(0)
	query, args := db.selectSpans([]Span{{Slot: 1, Last: 9}})
	if other, _ := db.selectSpans([]Span{{Slot: 2, After: 3, Last: 4}, {Slot: 5, Last: 6}}); other != query {
		t.Fatalf("other spans have another statement, which SQLite must compile:\n%s\n%s", query, other)
	}
	searches := 0
	err = db.eachRow(t.Context(), "EXPLAIN QUERY PLAN "+query, args, func(rows *sql.Rows) error {
		var id, parent, unused int
		var step string
		err := rows.Scan(&id, &parent, &unused, &step)
		if strings.Contains(step, "lockstep_") {
			searches++
			if !strings.Contains(step, "slot=? AND") || !strings.Contains(step, "seq>?") {
				t.Errorf("a step reads more than its span: %s", step)
			}
		}
		return err
	})
	if err != nil || searches != 3 {
		t.Fatalf("the plan has %d searches, want 3: %v", searches, err)
	}
}
