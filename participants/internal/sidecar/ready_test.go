package sidecar

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

type probedCoordinator struct {
	Coordinator
	code codes.Code
}

func (c probedCoordinator) Read(context.Context, *client.ReadRequest) ([]*client.AccountValue, error) {
	return nil, status.Error(c.code, "probed")
}

func TestReadinessNeedsTheCoordinatorOnlyToSurviveARegion(t *testing.T) {
	t.Parallel()
	s := newSite(t, testdb.SQLite)
	want := func(method, path, body string, code int) {
		t.Helper()
		answer := httptest.NewRecorder()
		if s.handler.ServeHTTP(answer, httptest.NewRequest(method, path, strings.NewReader(body))); answer.Code != code {
			t.Errorf("%s: %d %s, want %d", path, answer.Code, answer.Body, code)
		}
	}
	s.Coordinator = probedCoordinator{code: codes.Unavailable}
	want("GET", "/readyz", "", 200)
	want("POST", "/lockstep/definitions/mode", `{"strict":true,"revision":1}`, 200)
	want("GET", "/readyz", "", 503)
	s.Coordinator = probedCoordinator{code: codes.OK}
	want("GET", "/readyz", "", 200)
}

func TestAReadNeedsTheCoordinatorToSurviveARegion(t *testing.T) {
	t.Parallel()
	s := newSite(t, testdb.SQLite)
	s.Coordinator = nil
	s.want("GET /accounts/ann", "", 200, "100")
	s.handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/lockstep/definitions/mode", strings.NewReader(`{"strict":true,"revision":1}`)))
	s.want("GET /accounts/ann", "", 503, "--coordinator")
	s.want("GET /accounts/bob", "", 503, "--coordinator")
}
