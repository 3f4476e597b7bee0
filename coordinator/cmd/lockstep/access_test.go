package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

func answerWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

func TestAViewersFailoverWritesNothing(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.expect("region failover --from east --to west --at-risk block --fenced-by network --dry-run", exitOK, "--fenced-by network --plan")
	w.expect("region handover --from east --to north", exitUsage, `"north" is not one of east, west`)
	w.admin["west"].Handle("POST /v1/authorize", answerWith(http.StatusForbidden))
	before := w.audit()
	w.expect(failOverEast+" --dry-run", exitFailure, "403")
	w.expect(failOverEast+" --slots 0", exitFailure, "403", "nothing was written")
	if w.owned("east") != 512 || w.audit() != before {
		t.Errorf("east owns %d slots; audit:\n%s", w.owned("east"), w.audit())
	}
}

func TestARegionThatRejectsCredentialsIsNotLost(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.admin["east"].Handle("/", answerWith(http.StatusUnauthorized))
	w.expect(failOverEast+" --slots 0", exitFailure, "rejects your credentials")
	if w.watchEast().Unreachable {
		t.Error("the watcher counts east as silent")
	}
}

func TestAHungRegionLeavesTimeToAskItsPeers(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.admin["east"].HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	if seen := w.watchEast(); !seen.Unreachable || seen.Heartbeats["west"] <= 0 {
		t.Errorf("%+v", seen)
	}
}

func (w *world) watchEast() (seen control.Health) {
	c := regionWatchCmd{contextFile: contextFile{Context: w.file, Timeout: time.Minute}, From: "east", To: "west"}
	e := &env{ctx: w.t.Context(), out: io.Discard, err: io.Discard, getenv: func(string) string { return "" }}
	if err := c.with(e, func(e *env, o *opened) error { seen = o.Monitor().Health(e.ctx, c.From); return nil }); err != nil {
		w.t.Fatal(err)
	}
	return seen
}

func TestUnsafeSettingsAreNamed(t *testing.T) {
	t.Parallel()
	// The data directory cannot be created, so no server can start if a check is missing.
	const arbiter = "arbiter --name a --cluster a=127.0.0.1:1 --data-dir /dev/null/x "
	for line, want := range map[string]string{
		arbiter + "--tls-ca ca":                                            "requires --tls-cert",
		arbiter + "--tls-cert c --tls-key k":                               "--tls-ca is missing",
		arbiter + "--peer 0.0.0.0:1":                                       "INSECURE",
		arbiter + "--client 0.0.0.0:1 --strict-access":                     "is not loopback",
		"broker --data-dir /dev/null/x --listen 0.0.0.0:1 --strict-access": "is not loopback",
		"config check --embedded --data-dir d --tokens /dev/null":          "strict-access is off",
		"config check --embedded --tenants a=b,b=c":                        "both a tenant and a credential",
		"config check --embedded --tenants a":                              "CREDENTIAL=TENANT",
		"config check --embedded --http-addr 127.0.0.1:36788":              "another listener",
	} {
		var out strings.Builder
		run(context.Background(), strings.Fields(line), &out, &out, func(string) string { return "" })
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: want %q in: %s", line, want, &out)
		}
	}
}
