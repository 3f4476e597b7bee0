package e2e

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAnotherRegionsSlotHasAFloorOnlyAfterItsEventsArrived(t *testing.T) {
	t.Parallel()
	a := newActiveShops(t, onSQLite(t))
	east, west := a.accounts.staying[1], a.accounts.west[1]
	a.openAll(1000, 10, east, west)
	floorsInWest := func() map[int]int64 {
		floors, err := barrier.FloorsFrom([]string{"http://" + a.coord["west"].addr.Admin}, "", nil)(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return floors
	}
	eventually(t, time.Minute, "west reports every slot", func() bool { return len(floorsInWest()) == slot.Count })

	a.broker["east"].kill()
	a.east.final("POST", "/v1/payments", purchase("unreplicated", east, east, 100, 1), 200)
	if floor, reported := floorsInWest()[slot.Of(east)]; reported {
		t.Errorf("west may clean up to %d although it lacks a payment of the slot", floor)
	}
}
