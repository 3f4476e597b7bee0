package check

import (
	"encoding/json"
	"fmt"
)

// evidenceVersion is the format version of evidence.json and the .jsonl files beside it.
const evidenceVersion = 1

// checkEvidenceVersion follows the rules of package format, which checkers may not import.
func checkEvidenceVersion(dir string, raw []byte) error {
	marker := struct{ Version int }{Version: 1}
	if err := json.Unmarshal(raw, &marker); err != nil {
		return fmt.Errorf("cannot read the format version of the evidence (%s): %w", dir, err)
	}
	if marker.Version < 1 || marker.Version > evidenceVersion {
		return fmt.Errorf("cannot read the evidence (%s): found format version %d, this program supports up to version %d; "+
			"nothing was changed in it; run the release that wrote it", dir, marker.Version, evidenceVersion)
	}
	return nil
}
