package main

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheWalletReportsEachDatabase(t *testing.T) {
	t.Parallel()
	second := t.TempDir()
	addresses := []string{"sqlite:" + filepath.Join(t.TempDir(), "w.db"), "sqlite:" + filepath.Join(second, "w.db")}
	check := func(wantStatus int, wantSecond string) {
		t.Helper()
		s, err := openShardedWallets(t.Context(), addresses, "", noLog)
		noError(t, err)
		defer func() { noError(t, s.Close()) }()
		p := &place{t: t, http: s.handler()}
		want := `{"databases":[{"database":0,"slots":"0-511","state":"up"},{"database":1,"slots":"512-1023","state":"` + wantSecond + `"}]}`
		if status, body := p.do("GET", "/databases", nil); status != wantStatus || strings.TrimSpace(string(body)) != want {
			t.Errorf("got %d %s, want %d %s", status, body, wantStatus, want)
		}
		p.must("GET", "/healthz", nil)
	}
	check(http.StatusOK, "up")
	// A file in place of its directory makes the database impossible to open.
	noError(t, errors.Join(os.RemoveAll(second), os.WriteFile(second, nil, 0o600)))
	check(http.StatusServiceUnavailable, "down")
}
