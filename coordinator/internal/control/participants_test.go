package control

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestTheHintAfterAFailedProbeNamesTheEndpointThatFailed(t *testing.T) {
	t.Parallel()
	east, west := httptest.NewServer(http.NotFoundHandler()), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(east.Close)
	west.Close()
	_, err := (&Service{}).Registry().probe(t.Context(), &registry.Participant{Endpoints: map[string]string{"east": east.URL, "west": west.URL}})
	if got := probeAgain(err).Endpoint; got != west.URL {
		t.Errorf("after %v, the hint names %q, want %s", err, got, west.URL)
	}
}
