package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/controlhttp"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/topology"
)

var (
	annAdmin  = auth.Identity{Name: "ann", Role: auth.RoleAdmin, How: "token"}
	bobAdmin  = auth.Identity{Name: "bob", Role: auth.RoleAdmin, How: "token"}
	eveViewer = auth.Identity{Name: "eve", Role: auth.RoleViewer, How: "token"}
)

// api returns the control API of a coordinator in this world, for one caller.
func (w *world) api(id auth.Identity) http.Handler {
	file, err := topology.Load(w.file)
	if err != nil {
		w.t.Fatal(err)
	}
	api := &controlhttp.API{Lifetime: w.t.Context(), Log: slog.New(slog.DiscardHandler), Service: func() *control.Service {
		return &control.Service{File: file, Arbiter: w.arbiter, Regions: adminclient.New(file, nil, "", time.Minute), Timeout: time.Minute}
	}}
	w.t.Cleanup(api.Wait)
	handler := api.Handler()
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(rw, r.WithContext(auth.With(r.Context(), id)))
	})
}

// request sends a request such as "GET status" and returns the error's code, or "", and the body.
func (w *world) request(id auth.Identity, route, body string) (control.Code, string) {
	w.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	response := httptest.NewRecorder()
	w.api(id).ServeHTTP(response, httptest.NewRequest(method, controlhttp.Prefix+path, strings.NewReader(body)))
	var problem controlhttp.Problem
	if response.Code >= http.StatusBadRequest {
		if err := json.Unmarshal(response.Body.Bytes(), &problem); err != nil || problem.Code == "" {
			w.t.Fatalf("%s: %d %s", route, response.Code, response.Body)
		}
	}
	return problem.Code, response.Body.String()
}

// commandCode runs a command line that must fail, and returns its error's code.
func (w *world) commandCode(line string) control.Code {
	w.t.Helper()
	parsed, err := kong.Must(&cli{}, kong.Vars{"version": version}).Parse(append(strings.Fields(line), "--context", w.file))
	if err != nil {
		w.t.Fatal(err)
	}
	if err = parsed.Run(&env{ctx: w.t.Context(), out: io.Discard, err: io.Discard, getenv: noEnv}); err == nil {
		w.t.Fatalf("%s succeeded", line)
	}
	for usage, ok := errors.AsType[usageError](err); ok; usage, ok = errors.AsType[usageError](err) {
		err = usage.error
	}
	return control.CodeOf(err)
}

func failoverBody(t *testing.T, changes map[string]any) (body, flags string) {
	request := map[string]any{"from": "east", "to": "west", "at_risk": "block", "fenced_by": "power", "confirm_region": "east", "plan": "any"}
	maps.Copy(request, changes)
	maps.DeleteFunc(request, func(_ string, value any) bool { return value == nil })
	for name, value := range request {
		flags += fmt.Sprintf(" --%s=%v", strings.ReplaceAll(name, "_", "-"), value)
	}
	raw, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw), flags
}

func TestTheCLIAndTheAPIApplyTheSameGuards(t *testing.T) {
	t.Parallel()
	type changes = map[string]any
	for name, c := range map[string]struct {
		setUp   func(*world)
		changes changes
		want    control.Code
	}{
		"same region":           {nil, changes{"to": "east"}, control.Invalid},
		"unknown region":        {nil, changes{"to": "north"}, control.Invalid},
		"limit without a cap":   {nil, changes{"at_risk": "limit"}, control.Invalid},
		"bad slots":             {nil, changes{"slots": "9-1"}, control.Invalid},
		"unknown fencing":       {nil, changes{"fenced_by": "rehearsed"}, control.Invalid},
		"no fencing":            {nil, changes{"fenced_by": nil}, control.FencingRequired},
		"no witness":            {nil, changes{"fenced_by": nil, "may_spend": true}, control.NoWitness},
		"wrong confirmation":    {nil, changes{"confirm_region": "west"}, control.ConsentRequired},
		"no plan":               {nil, changes{"plan": nil}, control.ConsentRequired},
		"stale plan":            {nil, changes{"plan": "0123456789abcdef"}, control.PlanChanged},
		"target is down":        {nil, changes{"from": "west", "to": "east", "although_it_answers": true}, control.Unavailable},
		"source answers":        {func(w *world) { w.status("east", calm) }, nil, control.RegionAlive},
		"source rejects us":     {func(w *world) { w.admin["east"].Handle("/", answerWith(http.StatusUnauthorized)) }, nil, control.RegionAlive},
		"target rejects us":     {func(w *world) { w.admin["west"].Handle("POST /v1/authorize", answerWith(http.StatusForbidden)) }, nil, control.Forbidden},
		"approval required":     {func(w *world) { w.must("region", "policy", "--require-approval") }, nil, control.ApprovalRequired},
		"multi-factor required": {func(w *world) { w.must("region", "policy", "--mfa-within", "5m") }, nil, control.MFARequired},
		"another operation":     {func(w *world) { w.busy.Store(true); w.command(taking("--slots", "0")...) }, nil, control.Busy},
		"unrecovered failover": {func(w *world) { w.must(taking("--slots", "0")...); w.status("east", calm) },
			changes{"from": "west", "to": "east", "although_it_answers": true}, control.RecoveryIncomplete},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := left(t)
			if c.setUp != nil {
				c.setUp(w)
			}
			before := w.audit()
			body, flags := failoverBody(t, c.changes)
			overHTTP, text := w.request(annAdmin, "POST failovers", body)
			if fromCLI := w.commandCode("region failover" + flags); overHTTP != c.want || fromCLI != c.want {
				t.Errorf("HTTP: %s, CLI: %s, want %s\n%s", overHTTP, fromCLI, c.want, text)
			}
			if after := w.audit(); after != before {
				t.Errorf("something was written:\n%s", after)
			}
		})
	}
}

func TestTheAPIRefusesMalformedRequestsAndShellCommands(t *testing.T) {
	t.Parallel()
	w := left(t)
	valid, _ := failoverBody(t, nil)
	for body, want := range map[string]string{
		`{"on_switch":"true"}`: `"field":"on_switch"`, `{"OnSwitch":"true"}`: `"field":"OnSwitch"`, `{"break_glass":"x"}`: `"field":"break_glass"`,
		`{"cap":"5"}`: `"field":"cap"`, valid + "{}": "data after", `{"why":"` + "\xff" + `"}`: "not UTF-8", `[`: "not a JSON object",
		`{"why":"` + strings.Repeat("x", 1<<20) + `"}`: "larger than",
	} {
		if code, text := w.request(annAdmin, "POST failovers", body); code != control.Invalid || !strings.Contains(text, want) {
			t.Errorf("%.40s: %s", body, text)
		}
	}
	if code, text := w.request(annAdmin, "POST failovers?dry_run=true", valid); code != control.Invalid || w.owned("east") != 512 {
		t.Error(text)
	}
}

func TestAFailoverCanRequireASecondAdminAndARecentLogin(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.expect("region policy --require-approval --mfa-within 5m", exitOK, "approval: required", "within 5m0s")
	_, text := w.request(annAdmin, "POST failovers/plan", `{"from":"east","to":"west","at_risk":"block"}`)
	var plan control.FailoverPlan
	if err := json.Unmarshal([]byte(text), &plan); err != nil {
		t.Fatal(err)
	}
	loggedIn := func(id auth.Identity, ago time.Duration) auth.Identity {
		id.MFAAt = time.Now().Add(-ago).Unix()
		return id
	}
	ann, bob := loggedIn(annAdmin, 0), loggedIn(bobAdmin, 0)
	for i, step := range []struct {
		id      auth.Identity
		route   string
		changes map[string]any
		want    control.Code
	}{
		{loggedIn(ann, time.Hour), "failovers", nil, control.MFARequired},
		{ann, "failovers/approvals", nil, ""},
		{ann, "failovers", nil, control.ApprovalRequired}, // her own approval
		{bobAdmin, "failovers/approvals", nil, control.MFARequired},
		{loggedIn(eveViewer, 0), "failovers/approvals", nil, control.Forbidden},
		{auth.Identity{Name: "anonymous", Role: auth.RoleAdmin, How: "loopback"}, "failovers/approvals", nil, control.Forbidden},
		{bob, "failovers/approvals", map[string]any{"plan": "any"}, control.Invalid},
		{bob, "failovers/approvals", nil, ""},
		{ann, "failovers", map[string]any{"fenced_by": "network"}, control.ApprovalRequired},
		{ann, "failovers", map[string]any{"plan": "any", "at_risk": "allow"}, control.ApprovalRequired},
		{ann, "failovers", nil, ""},
	} {
		changes := map[string]any{"plan": plan.Hash}
		maps.Copy(changes, step.changes)
		body, _ := failoverBody(t, changes)
		if code, text := w.request(step.id, "POST "+step.route, body); code != step.want {
			t.Fatalf("step %d: want %q, got %s", i, step.want, text)
		}
	}
	if audit := w.audit(); !strings.Contains(audit, "bob approve ") || !regexp.MustCompile(`ann start .*approved by bob`).MatchString(audit) {
		t.Error(audit)
	}
}

func TestBreakingTheGlassIsAudited(t *testing.T) {
	t.Parallel()
	w := leftOf(t, 3)
	w.must("region", "policy", "--require-approval")
	w.expect("region watch --from east --to west --dead-for 1ms --every 10ms --auto --fence-cmd true", exitFailure, "the failover policy requires")
	w.expect(strings.Replace(failOverEast, "power", "quorum", 1)+" --slots 0 --break-glass INC-7", exitOK, "done")
	if audit := w.audit(); !strings.Contains(audit, "POLICY OVERRIDDEN: INC-7") {
		t.Error(audit)
	}
	w.expect("region policy --no-require-approval", exitOK, "approval: not required")
}

func TestReadOnlyCommandsWorkWithAViewersTokenAlone(t *testing.T) {
	t.Parallel()
	w := left(t)
	const secret = "hunter2"
	w.must(taking("--slots", "0", "--on-switch", "true "+secret)...)
	if err := registry.Set(t.Context(), w.arbiter, registry.Participant{Name: "bank", Endpoints: map[string]string{"west": "http://user:" + secret + "@127.0.0.1:1"}}); err != nil {
		t.Fatal(err)
	}
	found, err := reconcile.Save(t.Context(), w.arbiter, []reconcile.Finding{{Class: reconcile.LostConfirm, Region: "east", Repair: "send it again", Evidence: []byte(`{"payload":"` + secret + `"}`)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	w.admin["west"].Handle(controlhttp.Prefix, w.api(eveViewer))
	raw, err := os.ReadFile(w.file)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "regions.yaml")
	if err := os.WriteFile(file, regexp.MustCompile(`arbiter: .*`).ReplaceAll(raw, []byte(`arbiter: ["127.0.0.1:1"]`)), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"region status": "last drift scan: never", "region history -o json": `"act":"switched"`, "region policy": "not required", "region divergence": "east did not",
		"region preflight --from west --to east": "FAIL region east", "region plan --from west --to east --slots 1": "handover of 1 slots",
		"region plan --from west --to east --slots x": `--slots: "x"`, "participant list": "wallet",
		"drift list": found[0].ID, "drift plan": "send it again", "drift show " + found[0].ID: "D01",
	} {
		var out strings.Builder
		run(t.Context(), append(strings.Fields(line), "--context", file), &out, &out, func(name string) string { return map[string]string{"LOCKSTEP_TOKEN": "viewer"}[name] })
		if !strings.Contains(out.String(), want) || strings.Contains(out.String(), secret) {
			t.Errorf("%s: want %q and no secret in:\n%s", line, want, &out)
		}
	}
}
