package report

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/region/format"
)

func TestLoadChecksTheFormat(t *testing.T) {
	for result, want := range map[string]error{`{}`: nil, `{"version":2}`: format.ErrNewer, `{"version":"two"}`: format.ErrMarker} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "result.json"), []byte(result), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(dir); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", result, err, want)
		}
	}
}
