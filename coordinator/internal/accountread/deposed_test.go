package accountread

import (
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
