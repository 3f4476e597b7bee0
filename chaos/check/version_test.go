package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoadChecksTheEvidenceFormat(t *testing.T) {
	dir := t.TempDir()
	if err := (&Evidence{}).Save(dir); err != nil {
		t.Fatal(err)
	}
	for evidence, want := range map[string]string{`{}`: "", `{"version":2}`: "found format version 2", `{"version":"two"}`: "cannot read the format version"} {
		if err := os.WriteFile(filepath.Join(dir, "evidence.json"), []byte(evidence), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(dir); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", evidence, err, want)
		}
	}
}
