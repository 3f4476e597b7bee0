package server

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// securedFlags returns flags for TLS and tokens. Tokens are named after their role, except for the three applications.
func securedFlags(t *testing.T) (flags []string, ca *authority, tokens map[string]string) {
	ca, dir, tokens, lines := newAuthority(t, "CA"), t.TempDir(), map[string]string{}, ""
	for name, role := range map[string]auth.Role{"shop-1": auth.RoleApplication, "shop-2": auth.RoleApplication, "stranger": auth.RoleApplication,
		"viewer": auth.RoleViewer, "operator": auth.RoleOperator} {
		token, line := auth.NewToken(role, name)
		tokens[name], lines = token, lines+line+"\n"
	}
	put(t, filepath.Join(dir, "tokens"), lines)
	cert, key := ca.write(dir, "server", ca.named("coordinator", "", time.Now().Add(time.Hour)))
	return []string{"--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.writeCA(dir, "ca"), "--tokens", filepath.Join(dir, "tokens"), "--strict-access"}, ca, tokens
}

const shopTenant = "--tenants=shop-1=shop,shop-2=shop"

func TestATenantCannotReadOrDecideAnothersTransaction(t *testing.T) {
	t.Parallel()
	flags, ca, tokens := securedFlags(t)
	regions, _ := regionPair(t, append(flags, shopTenant)...)
	browser := web(t, ca.client())
	call := func(region, caller, route string) (int, string) {
		method := http.MethodPost
		if route == "query" || route == "all" {
			method = http.MethodGet
		}
		code, _, body := ask(t, browser, method, "https://"+regions[region].addr.HTTP+"/api/dtmsvr/"+route+"?gid=order", tokens[caller],
			`{"gid":"order","trans_type":"tcc","branch_id":"01","confirm":"http://127.0.0.1:1/a","cancel":"http://127.0.0.1:1/b"}`)
		return code, body
	}
	checkIsolated := func() {
		listed := map[string]bool{}
		for region := range regions { // one of them forwards
			for _, route := range []string{"query", "prepare", "registerBranch", "abort", "submit"} {
				if code, body := call(region, "stranger", route); code != http.StatusBadRequest || !strings.Contains(body, "another tenant") {
					t.Errorf("%s by a stranger in %s: %d %s", route, region, code, body)
				}
			}
			for caller := range tokens {
				_, body := call(region, caller, "all")
				listed[caller] = listed[caller] || strings.Contains(body, `"order"`)
			}
		}
		if listed["stranger"] || !listed["shop-2"] || !listed["operator"] {
			t.Errorf("listed for %v", listed)
		}
	}
	if code, body := call("east", "shop-1", "prepare"); code != http.StatusOK {
		t.Fatal(code, body)
	}
	checkIsolated()
	if code, body := call("west", "shop-2", "submit"); code != http.StatusOK {
		t.Fatal(code, body)
	}
	eventually(t, "only the journal has the transaction", func() bool {
		live := 0
		for _, p := range regions {
			open, backlog := p.runner.Counts()
			live += int(open + backlog)
		}
		return live == 0
	})
	checkIsolated()
}

func TestKeysKeepTheirGidsWhenCredentialsJoinATenant(t *testing.T) {
	t.Parallel()
	flags, ca, tokens := securedFlags(t)
	flags = append(flags, "--data-dir", t.TempDir())
	gids := map[string]string{}
	for _, stage := range []struct {
		flags, callers, keys string
	}{
		{"", "shop-1", "before"},
		{shopTenant + " --tenant-keys=prepare", "shop-2 shop-1", "before prepared"},
		{shopTenant, "shop-1 shop-2", "before prepared migrated"},
		{shopTenant + " --tenant-keys=prepare", "shop-2", "migrated"}, // a coordinator that has not restarted yet
		{shopTenant + " --tenant-keys=shared", "shop-2 shop-1", "migrated shared"},
	} {
		t.Run(stage.flags, func(t *testing.T) {
			api := apipb.NewCoordinatorClient(serve(t, append(strings.Fields(stage.flags), flags...)...).connect(ca.client()))
			for key := range strings.FieldsSeq(stage.keys) {
				for caller := range strings.FieldsSeq(stage.callers + " stranger") {
					tx, err := api.Begin(bearing(t.Context(), tokens[caller]), &apipb.BeginRequest{IdempotencyKey: key, Options: &apipb.Options{TimeoutMs: 3_600_000},
						Branches: []*apipb.Branch{{Id: "1", ConfirmUrl: "http://127.0.0.1:1/a", CancelUrl: "http://127.0.0.1:1/b"}}})
					if gids[key] == "" {
						gids[key] = tx.GetGid()
					}
					if err != nil || (tx.GetGid() == gids[key]) == (caller == "stranger") {
						t.Errorf("key %s of %s has the gid %s; the first was %s: %v", key, caller, tx.GetGid(), gids[key], err)
					}
				}
			}
		})
	}
}

func TestViewersSeeNoSecrets(t *testing.T) {
	t.Parallel()
	flags, ca, tokens := securedFlags(t)
	regions, _ := regionPair(t, flags...)
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "bad token "+r.Header.Get("X-Key"), http.StatusBadGateway)
	}))
	defer participant.Close()
	browser, url := web(t, ca.client()), strings.Replace(participant.URL, "//", "//svc:DUMMY!@", 1)+"/t/DUMMY!/path?key=DUMMY!"
	ask(t, browser, "POST", "https://"+regions["east"].addr.HTTP+"/api/dtmsvr/submit", tokens["shop-1"], fmt.Sprintf(
		`{"gid":"m","trans_type":"msg","wait_result":true,"query_prepared":%[1]q,"steps":[{"action":%[1]q}],"payloads":["DUMMY!"],"branch_headers":{"X-Key":"DUMMY!"}}`, url))
	for _, caller := range []string{"viewer", "operator"} {
		seen := ""
		for _, p := range regions {
			urls := []string{p.addr.HTTP + "/api/dtmsvr/query", p.addr.HTTP + "/api/dtmsvr/all"}
			for _, pattern := range p.adminPatterns() {
				if path, ok := strings.CutPrefix(pattern, "GET "); ok && strings.HasPrefix(path, "/v1/") {
					urls = append(urls, p.addr.Admin+path)
				}
			}
			for _, url := range urls {
				_, _, body := ask(t, browser, "GET", "https://"+url+"?gid=m", tokens[caller], "")
				seen += body
			}
			tx, err := apipb.NewCoordinatorClient(p.connect(ca.client())).Get(bearing(t.Context(), tokens[caller]), &apipb.GetRequest{Gid: "m"})
			if seen += tx.String(); err != nil || tx.GetMode() != txn.ModeMsg.String() {
				t.Fatal(tx, err)
			}
		}
		for _, secret := range []string{"DUMMY", base64.StdEncoding.EncodeToString([]byte("DUMMY!"))} {
			if at := strings.Index(seen, secret); (at >= 0) != (caller == "operator") {
				t.Errorf("%s, %s: %.200s", caller, secret, seen[max(0, at-150):])
			}
		}
	}
}
