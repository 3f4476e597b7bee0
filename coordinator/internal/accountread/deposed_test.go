package accountread

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAReadinessProbeFailsInARegionThatMayBeDeposed(t *testing.T) {
	table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated}})
	for mayBeDeposed, want := range map[bool]codes.Code{false: codes.OK, true: codes.Unavailable} {
		s := &Server{Owners: func() *slot.Map { return &slot.Map{} }, Participants: func() *registry.Table { return table }, MayBeDeposed: func() bool { return mayBeDeposed }}
		if _, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", EveryRegion: true}); status.Code(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestAReadFollowsAnAccountThatMovesMeanwhile(t *testing.T) {
	endpoints := map[string]string{}
	for _, region := range []string{"east", "west"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if _, err := fmt.Fprintf(w, `{"a":%q}`, region); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(server.Close)
		endpoints[region] = server.URL
	}
	table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated, Endpoints: endpoints}})
	before, after := &slot.Map{}, &slot.Map{}
	before[slot.Of("a")], after[slot.Of("a")] = slot.Owner{Region: "west", Epoch: 202}, slot.Owner{Region: "east", Epoch: 301}
	for heard, want := range map[*slot.Map]string{after: `"east"`, before: ""} {
		known := before
		s := &Server{HTTP: http.DefaultClient, Owners: func() *slot.Map { return known }, Participants: func() *registry.Table { return table }}
		s.ConfirmOwners = func(_ context.Context, owners *slot.Map, _ ...int) error {
			known = heard
			if owners != after {
				return errors.New("moved")
			}
			return nil
		}
		reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"a"}})
		if err != nil || string(reply.Values[0].Value) != want || (reply.Values[0].Error == "") != (want != "") {
			t.Errorf("got %v, %v; want the value %s", reply, err, want)
		}
	}
}
