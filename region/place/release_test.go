package place

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestParticipantsReleaseTogetherAndOneFailureFailsTheRelease(t *testing.T) {
	t.Parallel()
	var arrived sync.WaitGroup
	allArrived := make(chan struct{})
	participant := func(name string, status int) registry.Participant {
		arrived.Add(1)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/lockstep/release" {
				return
			}
			arrived.Done()
			select {
			case <-allArrived:
			case <-time.After(10 * time.Second):
				t.Errorf("%s was asked alone", name)
			}
			w.WriteHeader(status)
		}))
		t.Cleanup(server.Close)
		return registry.Participant{Name: name, Endpoints: map[string]string{"east": server.URL}}
	}
	parts := []registry.Participant{participant("cards", 200), participant("points", 500), participant("wallet", 200)}
	go func() {
		arrived.Wait()
		close(allArrived)
	}()

	p := &Place{cfg: Config{Self: "east", HTTP: http.DefaultClient}}
	if err := p.releaseAt(t.Context(), parts, []byte("[]")); err == nil || !strings.Contains(err.Error(), "participant points") {
		t.Errorf("the release returned %v", err)
	}
}
