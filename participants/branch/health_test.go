package branch

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAFailedRequestIsReportedWithItsWholeCause(t *testing.T) {
	detail := strings.Repeat("read the next layer: ", 20) + "connection refused"
	for body, want := range map[string]string{
		`{"type":"/problems/unavailable","title":"Try later","status":503,"detail":"` + detail + `"}`: "Try later: " + detail,
		`{"title":"Overloaded"}`: "Overloaded",
		`{"error":"no disk"}`:    `{"error":"no disk"}`,
	} {
		p := &Participant{clients: &clientCounts{}}
		api := p.Observe(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, http.StatusServiceUnavailable) }), nil)
		api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", http.NoBody))
		if got := p.clients.report(t.Context())["error"]; got != "POST got 503: "+want {
			t.Errorf("the body %s is reported as %q", body, got)
		}
	}
}

func TestARequestThatWaitsForARecoveryIsCountedApart(t *testing.T) {
	p := &Participant{clients: &clientCounts{}}
	api := p.Observe(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/waits" {
			ReportWaiting(r.Context())
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}), nil)
	for _, path := range []string{"/waits", "/fails", "/waits"} {
		api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, http.NoBody))
	}
	if got := p.clients.report(t.Context()); got["waiting"] != 2 || got["failed"] != 1 || got["succeeded"] != 0 {
		t.Errorf("the report is %v", got)
	}
}

func TestASlowRequestFailsAlthoughItWaitsForARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Participant{clients: &clientCounts{}}
		api := p.Observe(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ReportWaiting(r.Context())
			time.Sleep(time.Second)
			w.WriteHeader(http.StatusServiceUnavailable)
		}), nil)
		api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", http.NoBody))
		if got := p.clients.report(t.Context()); got["waiting"] != 0 || got["failed"] != 1 {
			t.Errorf("the report is %v", got)
		}
	})
}
