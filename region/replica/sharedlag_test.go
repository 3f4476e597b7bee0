package replica

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/region/eventlog"
)

func TestDivergentEventsAreNoLagAtACoordinatorThatDoesNotReadThem(t *testing.T) {
	t.Parallel()
	d := &deployment{t: t, url: databaseOf["sqlite"], brokers: embedded, suffix: "sharedlag"}
	east, west := d.region("east"), d.region("west")
	events := eventsOf(east.tagged("a", 0, 4))
	n := events[0].Slot
	var owners owned
	west.shape = func(c *Config) { c.Owners, c.Mine = owners.Load, func(int) bool { return false } }
	west.start()
	west.service.allOrigins()[east.index].learn([]eventlog.Head{{Slot: n, Head: events[7].Head}}, nil)
	owners.taken(n, west, forcedSeal(&events[1]))
	eventually(t, "only the events up to the seal count", func() string {
		if lag := west.originOf(east).LagEvents; lag != 2 {
			return fmt.Sprint(lag)
		}
		return ""
	})
}
