package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestASilentParticipantIsAskedOnAnOpenConnection(t *testing.T) {
	const lack = "its process has run out of file descriptors"
	acceptsNothing := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return nil, context.DeadlineExceeded
	}}}
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := io.WriteString(w, `{"stall":"`+lack+`"}`); err != nil {
			t.Log("the question was withdrawn:", err)
		}
	}))
	defer participant.Close()
	part := &registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": participant.URL}, Can: &registry.Capabilities{Fenced: true}}
	for name, c := range map[string]struct {
		open, fresh *http.Client
		want        string
	}{
		"only an open connection answers": {participant.Client(), acceptsNothing, lack},
		"no connection answers":           {acceptsNothing, acceptsNothing, "gives no answer"},
		"a new connection answers":        {acceptsNothing, participant.Client(), "gets no answer from its database"},
	} {
		s := &Server{cfg: &config.Config{Region: "east"}, log: slog.Default(), regions: &regions{http: c.open, fresh: c.fresh}}
		if got := s.causeOfSilence(t.Context(), part); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
