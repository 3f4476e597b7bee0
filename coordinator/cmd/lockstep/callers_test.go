package main

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// TestARegionsFileSendsNoTokenInTheClear: as TestATokenDoesNotGoToAnotherMachineInTheClear, for every region that the file names.
func TestARegionsFileSendsNoTokenInTheClear(t *testing.T) {
	t.Parallel()
	withToken := func(k string) string { return map[string]string{"LOCKSTEP_TOKEN": "lk_secret"}[k] }
	const refused = "regions.west.admin: 192.0.2.1:3 is another machine, and LOCKSTEP_TOKEN would be sent in the clear; serve TLS there"
	for _, c := range []struct {
		west   string
		more   []string
		getenv func(string) string
		code   int
		says   string
		not    string
	}{
		{"http://192.0.2.1:3", nil, withToken, exitUsage, refused, "arbiter:"},
		{"http://192.0.2.1:3", []string{"--token-in-the-clear"}, withToken, exitFailure, "TOKEN IN THE CLEAR: LOCKSTEP_TOKEN is sent to 192.0.2.1:3 ", "another machine"},
		{"http://192.0.2.1:3", nil, noEnv, exitFailure, "arbiter:", "CLEAR"},
		{"https://192.0.2.1:3", nil, withToken, exitFailure, "arbiter:", "CLEAR"},
		{"http://127.0.0.1:3", nil, withToken, exitFailure, "arbiter:", "CLEAR"},
	} {
		file := filepath.Join(t.TempDir(), "regions.yaml")
		text := fmt.Sprintf("arbiter: [\"127.0.0.1:1\"]\nregions:\n  east: {grpc: [\"e:2\"], admin: [\"https://e:3\"], kafka: [\"e:4\"]}\n  west: {grpc: [\"w:2\"], admin: [%q], kafka: [\"w:4\"]}\n", c.west)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		code := run(t.Context(), append([]string{"region", "status", "--context", file, "--timeout", "50ms"}, c.more...), &out, &out, c.getenv)
		if got := out.String(); code != c.code || !strings.Contains(got, c.says) || strings.Contains(got, c.not) || strings.Contains(got, "lk_secret") {
			t.Errorf("%s %v: exit code %d, want %d, and %q and not %q in:\n%s", c.west, c.more, code, c.code, c.says, c.not, got)
		}
	}
}

// TestACoordinatorThatRedirectsIsNotFollowed: the token goes to the addresses of the regions file alone.
func TestACoordinatorThatRedirectsIsNotFollowed(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Add(1) }))
	defer other.Close()
	redirect := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer redirect.Close()
	a := adminclient.New(&topology.File{Regions: map[string]topology.Region{"east": {Admin: []string{redirect.URL}}}}, nil, "", 0)
	if _, err := a.Any(t.Context(), "east", "/v1/region/status", nil); err == nil || asked.Load() != 0 {
		t.Errorf("%v, %d requests followed", err, asked.Load())
	}
}

// TestWhatIsPrintedToPasteSpeaksTLSToo: with the files that the regions file names.
func TestWhatIsPrintedToPasteSpeaksTLSToo(t *testing.T) {
	t.Parallel()
	o := &opened{Service: &control.Service{File: &topology.File{Regions: map[string]topology.Region{"east": {Admin: []string{"https://e:3"}}, "west": {Admin: []string{"http://w:3"}}}}}}
	c := &contextFile{TokenInTheClear: true}
	check := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
	check(o.readyz("east"), "curl https://e:3/readyz")
	check(c.target(o, "east").command("tx", "list"), "lockstep tx list --admin-addr e:3 --tls")
	o.File.AdminCa, o.File.AdminCert, o.File.AdminKey, o.File.BranchCa = "/a b/ca", "c", "k", "b"
	check(o.readyz("east"), "curl --cacert '/a b/ca' --cert c --key k https://e:3/readyz")
	check(c.target(o, "east").command("tx", "list"), "lockstep tx list --admin-addr e:3 --ca '/a b/ca' --cert c --key k")
	check(o.readyz("west"), "curl http://w:3/readyz")
	check(c.target(o, "west").command("tx", "list"), "lockstep tx list --admin-addr w:3 --token-in-the-clear")
	check(o.probing("https://wallet/"), "curl --cacert b https://wallet/lockstep/probe")
}
