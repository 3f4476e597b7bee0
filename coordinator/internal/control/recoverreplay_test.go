package control

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestASharedParticipantIsAskedToReplayOnlyIfItDeclaresThat(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Cluster(t, 1)
	for probe, want := range map[string]bool{`{"fenced":true}`: false, `{"fenced":true,"replay":true}`: true} {
		service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == protocol.Replay {
				w.WriteHeader(http.StatusNoContent)
			} else if _, err := w.Write([]byte(probe)); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(service.Close)
		s := &Service{Arbiter: a, Timeout: time.Minute}
		p := registry.Participant{Name: "ledger", Placement: registry.Shared, Endpoints: map[string]string{"west": service.URL}}
		can, err := s.Registry().probe(t.Context(), &p)
		if err != nil {
			t.Fatal(err)
		}
		p.Can = &can
		r, lost := &RecoveryRun{s: s.Recovery(), actor: Actor{Name: "ann", Direct: true}, progress: func(string) {}}, &lostTransaction{gid: "g"}
		if err := r.replay(t.Context(), []registry.Participant{p}, lost); err != nil || lost.replayed != want {
			t.Errorf("with the probe %s: replayed is %v, error %v", probe, lost.replayed, err)
		}
	}
}
