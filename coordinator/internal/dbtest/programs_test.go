//go:build servers

package dbtest

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

func programs(t *testing.T) (lockstep, participants string) {
	dir, err := build.Programs("")
	must(t, err)
	return filepath.Join(dir, "lockstep"), filepath.Join(dir, "lockstep-participants")
}

func post(t *testing.T, url, body string) (int, string) {
	t.Helper()
	response, err := http.Post(url, "application/json", strings.NewReader(body))
	must(t, err)
	text, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	return response.StatusCode, string(text)
}
