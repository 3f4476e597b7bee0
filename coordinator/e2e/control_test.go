package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/controlhttp"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testproxy"
)

// controlAPI is a proxy that serves a coordinator's admin address at a sub-path.
// It validates every response of the control API against the OpenAPI document.
type controlAPI struct {
	t    *testing.T
	base string
}

func newControlAPI(t *testing.T, c *coordinator) controlAPI {
	t.Helper()
	document, err := openapi3.NewLoader().LoadFromFile("../internal/controlhttp/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	router, err := legacy.NewRouter(document)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.addr.Admin})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	proxy.ModifyResponse = func(resp *http.Response) error {
		if !strings.HasPrefix(resp.Request.URL.Path, controlhttp.Prefix) {
			return nil
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			return err
		}
		resp.Body = io.NopCloser(bytes.NewReader(body))
		route, _, err := router.FindRoute(resp.Request)
		if err == nil {
			err = openapi3filter.ValidateResponse(context.Background(), (&openapi3filter.ResponseValidationInput{
				RequestValidationInput: &openapi3filter.RequestValidationInput{Request: resp.Request, Route: route}, Status: resp.StatusCode, Header: resp.Header}).SetBodyBytes(body))
		}
		if err != nil {
			t.Errorf("%s %s does not match the OpenAPI document: %.600v", resp.Request.Method, resp.Request.URL, err)
		}
		return nil
	}
	server := httptest.NewServer(http.StripPrefix("/ops/lockstep", testproxy.Buffered(proxy)))
	t.Cleanup(server.Close)
	return controlAPI{t, server.URL + "/ops/lockstep"}
}

// call sends a request such as "GET status", checks its status, and decodes the response unless out is nil.
func (api controlAPI) call(route, body string, status int, out any) {
	api.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(api.t.Context(), method, api.base+controlhttp.Prefix+path, strings.NewReader(body))
	if err != nil {
		api.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		api.t.Fatal(err)
	}
	got := readAll(api.t, resp)
	if resp.StatusCode != status || out != nil && json.Unmarshal([]byte(got), out) != nil {
		api.t.Fatalf("%s: %d %s, want %d", route, resp.StatusCode, got, status)
	}
}

// reconfigure restarts every coordinator with more flags.
func (d *deployment) reconfigure(flags ...string) {
	for _, c := range d.coord {
		c.kill()
		c.args = append(c.args, flags...)
		c.restart()
	}
}

func TestAHandoverStartedOverHTTPIsResumedFromTheCLI(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	api, load := newControlAPI(t, d.coord["west"]), d.pay(1)
	const move = `{"kind":"handover","from":"east","to":"west","slots":"0-63","batch":8,"max_lag_ms":30000`
	api.call("POST moves/preflight", move+"}", http.StatusOK, nil)
	api.call("POST moves", move+`,"plan":"0123456789abcdef"}`, http.StatusConflict, nil)
	var started controlhttp.Started
	api.call("POST moves", move+`,"pause_ms":3000}`, http.StatusAccepted, &started)
	path := "operations/" + started.Operation
	api.call("POST "+path+"/pause", "", http.StatusAccepted, nil)
	api.call("POST "+path+"/resume", "", http.StatusAccepted, nil)
	var progress control.Progress
	eventually(t, time.Minute, "the first batch has moved", func() bool {
		api.call("GET "+path, "", http.StatusOK, &progress)
		return len(progress.Run.Batches) > 0
	})
	d.coord["west"].kill()
	d.coord["west"].restart()
	api.call("GET "+path+"/outcome", "", http.StatusConflict, nil)
	d.awaitOutput("region resume", true, "done, 32 slots moved")
	var outcome controlhttp.Outcome
	if api.call("GET "+path+"/outcome", "", http.StatusOK, &outcome); !outcome.OK {
		t.Error(outcome.Problem)
	}
	load.endUnsure(time.Minute, nil)
	api.call("POST "+path+"/abort", "", http.StatusConflict, nil)
	api.call("POST recovery/abandon", `{"from":"east","dry_run":true}`, http.StatusOK, nil)
	api.call("POST recovery/waive-holds", `{"from":"west","confirm_region":"west"}`, http.StatusConflict, nil)
	api.call("POST recovery/unstop", `{"region":"west","origin":"east","slot":0}`, http.StatusConflict, nil)
	api.call("POST drift/decisions", `{"id":"none","decision":"accept","reason":"test"}`, http.StatusNotFound, nil)
	api.call("GET policy", "", http.StatusOK, nil)
	api.call("POST participants", `{"name":"wallet","placement":"replicated"}`, http.StatusOK, nil)
	api.call("DELETE participants/wallet", "", http.StatusOK, nil)
}

func TestOneElectedCoordinatorScansAndRepairsDrift(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	d.reconfigure("--drift-scan=repair", "--drift-scan-interval=1s", "--drift-scan-share=0.5")
	repairs := func(account string) {
		t.Helper()
		d.alterWallet("west", "UPDATE ledger_account SET credits_posted = credits_posted + 5 WHERE id = ?", account)
		d.awaitOutput("drift list --all", true, account)
		d.level(time.Minute)
	}
	repairs(d.accounts.staying[2])
	d.awaitOutput("region status", true, "s ago)")
	d.awaitOutput("region history", true, "drift scanner ", "drift applied")
	scans := func(region string) bool { return strings.Contains(d.coord[region].log(), "now scans for drift") }
	if scans("east") == scans("west") {
		t.Fatalf("east scans: %t, west scans: %t", scans("east"), scans("west"))
	}
	leader, other := "east", "west"
	if scans("west") {
		leader, other = other, leader
	}
	d.coord[leader].kill()
	d.coord[leader].args = append(d.coord[leader].args, "--drift-scan=off")
	d.coord[leader].restart()
	repairs(d.accounts.staying[3])
	if !scans(other) || d.coord[leader].metric("lockstep_drift_scan_finished_timestamp_seconds") == 0 {
		t.Error("the other coordinator did not take over, or the metric is missing")
	}
}
