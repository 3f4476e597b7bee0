package local

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAFailedMigrationShowsNoPassword(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	err := Placeholders{Listen: "127.0.0.1:1", DB: "postgres://ann:secret@localhost/cards"}.Migrate(t.Context(), []string{"sh", "-c", "echo {db}; exit 1"}, nil, t.TempDir(), log)
	text, readErr := os.ReadFile(log)
	if shown := fmt.Sprint(err, string(text)); readErr != nil || strings.Contains(shown, "secret") || strings.Count(shown, "ann:xxxxx@") != 2 {
		t.Errorf("%s, %v", shown, readErr)
	}
}
