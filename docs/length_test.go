package docs

import (
	"path/filepath"
	"strings"
	"testing"
)

// The manual is the README and every page under docs, except the reference. Words are counted as by wc -w.
func TestTheManualIsShort(t *testing.T) {
	const limit = 35000
	words := len(strings.Fields(read(t, filepath.Join(root, "README.md"))))
	for _, page := range pages(t) {
		name, inDocs := strings.CutPrefix(filepath.ToSlash(page), root+"/docs/")
		if inDocs && !strings.HasPrefix(name, "reference/") {
			words += len(strings.Fields(read(t, page)))
		}
	}
	if words > limit {
		t.Errorf("the manual has %d words, and the limit is %d; remove repetition, or move lookup material to docs/reference", words, limit)
	}
}
