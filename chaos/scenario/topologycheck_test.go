package scenario

import (
	"database/sql"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

func TestOnlyARouteThatNeverSucceedsIsMissing(t *testing.T) {
	calls := slices.Repeat([]tap.Call{{Branch: "pay", Op: "try", Status: 200}, {Branch: "pay", Op: "confirm", Status: 404}}, missingAfter)
	if err := missingRoute(calls); err == nil || !strings.Contains(err.Error(), "confirm of branch pay") {
		t.Errorf("a missing confirm: %v", err)
	}
	if err := missingRoute(append(calls, tap.Call{Branch: "pay", Op: "confirm", Status: 200})); err != nil {
		t.Error(err)
	}
}

func TestAWrongTableOrColumnIsNamedByItsKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "db")
	db, err := sql.Open("sqlite", file)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("CREATE TABLE lockstep_account (id, record); CREATE TABLE members (id, points, held); INSERT INTO members VALUES ('ann', 1, 0)")
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	right := proc.AccountTable{Table: "members", ID: "id", Available: "points", Held: "held"}
	if err := checkTable(t.Context(), "sqlite:"+file, &right); err != nil {
		t.Error(err)
	}
	var wrong proc.AccountTable
	for key, field := range map[string]*string{"table": &wrong.Table, "id": &wrong.ID, "available": &wrong.Available, "held": &wrong.Held} {
		wrong = right
		*field = "typo"
		if err := checkTable(t.Context(), "sqlite:"+file, &wrong); err == nil || !strings.HasPrefix(err.Error(), "replicated."+key+` is "typo"`) {
			t.Errorf("a wrong %s: %v", key, err)
		}
	}
}
