package format

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRefusalMessage(t *testing.T) {
	const want = "the payment schema (table lockstep_format) was written by a newer lockstep: found format version 2, " +
		"this program supports up to version 1; nothing was changed in it; run a release that supports version 2 (see docs/upgrading.md)"
	if err := Payment.Check("table lockstep_format", 2); err == nil || err.Error() != want {
		t.Errorf("got %v\nwant %s", err, want)
	}
}

func TestPrepareDirMarksNewAndUnmarkedDirectories(t *testing.T) {
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), "new")} {
		if err := BrokerDir.PrepareDir(dir); err != nil {
			t.Fatal(err)
		}
		if marker, err := os.ReadFile(filepath.Join(dir, "lockstep-broker.format")); err != nil || string(marker) != "1\n" {
			t.Errorf("the marker is %q (%v), want 1", marker, err)
		}
	}
}

func TestPrepareDirChecksAndKeepsExistingMarkers(t *testing.T) {
	for marker, want := range map[string]error{
		"1": nil, "\ufeff1 \r\n": nil, "2\n": ErrNewer, "10": ErrNewer,
		"": ErrMarker, "0": ErrMarker, "-1": ErrMarker, "1.5": ErrMarker, "1\n2\n": ErrMarker, "\x00": ErrMarker,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(BrokerDir.MarkerFile(dir), []byte(marker), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := BrokerDir.PrepareDir(dir); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", marker, err, want)
		}
		if after, err := os.ReadFile(BrokerDir.MarkerFile(dir)); err != nil || string(after) != marker {
			t.Errorf("%q became %q (%v)", marker, after, err)
		}
	}
}

func TestDanglingMarkerIsUnreadable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("missing", BrokerDir.MarkerFile(dir)); err != nil {
		t.Fatal(err)
	}
	if err := BrokerDir.PrepareDir(dir); !errors.Is(err, ErrMarker) {
		t.Errorf("got %v, want ErrMarker", err)
	}
}
