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

func TestAParticipantThatIsDeadEverywhereHidesNoBlockedPort(t *testing.T) {
	failed := map[health.Target]bool{
		{Kind: health.Coordinator, Region: "west"}:                   true,
		{Kind: health.Coordinator, Region: "north"}:                  false,
		{Kind: health.Participant, Region: "east", Name: "wallets"}:  false,
		{Kind: health.Participant, Region: "west", Name: "wallets"}:  false,
		{Kind: health.Participant, Region: "north", Name: "wallets"}: true,
		{Kind: health.Participant, Region: "east", Name: "bonus"}:    true,
		{Kind: health.Participant, Region: "west", Name: "bonus"}:    true,
		{Kind: health.Participant, Region: "north", Name: "bonus"}:   true,
	}
	if dead := removeDeadEverywhere(failed); !slices.Equal(dead, []string{"bonus"}) {
		t.Errorf("%q are dead everywhere, want bonus", dead)
	}
	if got := blockedRegions("east", failed); !slices.Equal(got, []string{"north", "west"}) {
		t.Errorf("%q are blocked, want north and west", got)
	}
}
