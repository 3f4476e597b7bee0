package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// withUnreadable returns a deployment whose participant points serves none of the protocol's routes.
func withUnreadable(t *testing.T) *world {
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	if out := w.must("drift", "verify"); !strings.Contains(out, "\nverified\n") {
		t.Errorf("a complete scan printed:\n%s", out)
	}
	plain := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(plain.Close)
	w.must("participant", "set", "points", "--endpoint", "east="+plain.URL)
	return w
}

func TestVerifySaysWhatItExcludesAndFailsIfStrict(t *testing.T) {
	t.Parallel()
	w := withUnreadable(t)
	if out := w.must("drift", "verify", "--exclude-participant", "points"); !strings.Contains(out, "\nverified, except") {
		t.Errorf("a limited scan printed:\n%s", out)
	}
	out, code := w.command("drift", "verify", "--exclude-participant", "points", "--strict")
	if code != exitFailure || !strings.Contains(out, "not everything was compared: participant points: excluded") || strings.Contains(out, "\nverified") {
		t.Errorf("it exited with %d:\n%s", code, out)
	}
}

func TestStatusNamesWhatTheVerifiedTimeExcludes(t *testing.T) {
	t.Parallel()
	w := withUnreadable(t)
	w.status("east", `{"arbiter_ms": 5, "origins": []}`)
	w.status("west", `{"arbiter_ms": 5, "origins": []}`)
	for want, flags := range map[string][]string{
		"participant points in east: it has no apply": nil,
		"participant points: excluded":                {"--exclude-participant", "points"},
	} {
		w.must(append([]string{"drift", "watch", "--looks", "1", "--since", "5s", "--share", "1"}, flags...)...)
		if out := w.must("region", "status"); strings.Count(out, "not verified: ") != 1 || !strings.Contains(out, "not verified: "+want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
		var regions []struct{ Drift struct{ Excluded []string } }
		err := json.NewDecoder(strings.NewReader(w.must("region", "status", "-o", "json"))).Decode(&regions)
		if err != nil || len(regions) == 0 {
			t.Fatalf("%+v, %v", regions, err)
		}
		if got := regions[0].Drift.Excluded; len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("the JSON excludes %q, want %q", got, want)
		}
	}
}
