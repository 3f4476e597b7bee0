package server

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

func TestOneAnsweringCoordinatorKeepsItsRegionUnblocked(t *testing.T) {
	got := blockedRegions("east", map[health.Target]bool{
		{Kind: health.Coordinator, Region: "east"}:            true,
		{Kind: health.Coordinator, Region: "west", Name: "a"}: true,
		{Kind: health.Coordinator, Region: "west", Name: "b"}: false,
		{Kind: health.Coordinator, Region: "north"}:           true,
		{Kind: health.Participant, Region: "north"}:           false,
		{Kind: health.Coordinator, Region: "south"}:           false,
		{Kind: health.Participant, Region: "south"}:           true,
	})
	if !slices.Equal(got, []string{"north", "south"}) {
		t.Error(got)
	}
}
