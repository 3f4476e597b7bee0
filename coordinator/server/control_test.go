package server

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

func TestEveryControlRouteAdmitsOnlyItsRoles(t *testing.T) {
	t.Parallel()
	tokens, lines := map[auth.Role]string{auth.RoleNone: ""}, ""
	for _, role := range []auth.Role{auth.RoleApplication, auth.RoleViewer, auth.RoleOperator, auth.RoleAdmin} {
		token, line := auth.NewToken(role, role.String())
		tokens[role], lines = token, lines+line+"\n"
	}
	file := filepath.Join(t.TempDir(), "tokens")
	put(t, file, lines)
	p, client := serve(t, "--tokens", file), web(t, nil)
	base := "http://" + p.addr.Admin
	_, _, raw := ask(t, client, http.MethodGet, base+"/v1/control/openapi.json", tokens[auth.RoleViewer], "")
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(raw), &document); err != nil || len(document.Paths) < 30 {
		t.Fatalf("%d paths: %v", len(document.Paths), err)
	}
	readOnlyPosts := []string{"/v1/control/moves/plan", "/v1/control/moves/preflight"}
	for path, methods := range document.Paths {
		for method := range methods {
			method, admitted := strings.ToUpper(method), []auth.Role{auth.RoleAdmin}
			if method == http.MethodGet || slices.Contains(readOnlyPosts, path) {
				admitted = append(admitted, auth.RoleViewer, auth.RoleOperator)
			}
			for role, token := range tokens {
				status, _, body := ask(t, client, method, base+strings.ReplaceAll(path, "{id}", "x"), token, "")
				refused := status == http.StatusUnauthorized || status == http.StatusForbidden
				if refused == slices.Contains(admitted, role) || strings.Contains(body, "there is no route") || status >= http.StatusInternalServerError {
					t.Errorf("%s %s as %s: %d %.200s", method, path, role, status, body)
				}
			}
		}
	}
	if _, _, body := ask(t, client, http.MethodGet, base+"/v1/control/status", tokens[auth.RoleViewer], ""); !strings.Contains(body, `"not_configured"`) {
		t.Errorf("the status of a coordinator without an arbiter: %s", body)
	}
	if !strings.Contains(p.log.String(), `act="POST /v1/control/failovers" who=operator`) {
		t.Error("a refused change is not in the log")
	}
}

func TestConsoleModes(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]struct{ page, change int }{"on": {200, 200}, "read-only": {200, 403}, "off": {404, 403}} {
		base, client := "http://"+serve(t, "--console", mode).addr.Admin, web(t, nil)
		for _, path := range []string{"/console", "/console/app.js", "/console/manual/runbooks/region-lost.md"} {
			status, header, _ := ask(t, client, http.MethodGet, base+path, "", "")
			if status != want.page || status == http.StatusOK && !strings.Contains(header.Get("Content-Security-Policy"), "default-src 'none'") {
				t.Errorf("%s: GET %s: %d %v", mode, path, status, header)
			}
		}
		for site, want := range map[string]int{"": http.StatusOK, "same-origin": want.change, "cross-site": http.StatusForbidden} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+"/v1/control/transactions/retry", strings.NewReader(`{"gids":["g"]}`))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Sec-Fetch-Site", site)
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if err := resp.Body.Close(); err != nil || resp.StatusCode != want {
				t.Errorf("%s: a change from %q: %d, want %d (%v)", mode, site, resp.StatusCode, want, err)
			}
		}
	}
}
