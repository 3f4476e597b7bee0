package replica

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// refuseEast points a configuration's first peer at a closed port.
func refuseEast(c *Config) {
	closed := httptest.NewServer(nil)
	closed.Close()
	c.Peers[0].Brokers, c.Peers[0].AdminURLs = []string{closed.Listener.Addr().String()}, []string{closed.URL}
}

func TestAChainThatADeadRegionHasHandedOverComesFromItsNextOwner(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west, north := d.region("east"), d.region("west"), d.region("north")
		rows := east.tagged("a", 0, 3)
		n := rows[0].Slot
		var owners owned
		north.shape = func(c *Config) {
			refuseEast(c)
			c.Owners = owners.Load
			c.AllSeals = func(ctx context.Context) (map[int][]slot.Seal, error) {
				seals, err := d.seals.of(ctx, n)
				return map[int][]slot.Seal{n: seals}, err
			}
		}
		d.start()
		east.append(rows...)
		seal, sealed := east.sealsBack(n, rows)
		west.chainIs(east.index, n, append(eventsOf(rows), sealed))

		moved := &slot.Map{}
		moved[n] = slot.Owner{Region: west.name, Epoch: seal.Epoch.Next(west.index), Status: slot.Active, Seal: &seal}
		owners.Store(moved)
		west.maker.Epoch = uint64(moved[n].Epoch)
		later := west.tagged("a", 10, 1)
		west.append(later...)
		north.has(append(rows, later...))
	})
}

func TestASeedDoesNotWaitForTheAnswerOfARegionThatIsOut(t *testing.T) {
	t.Parallel()
	for _, isOut := range []bool{false, true} {
		onEach(t, func(t *testing.T, d *deployment) {
			east, west, north := d.region("east"), d.region("west"), d.region("north")
			north.shape = func(c *Config) {
				refuseEast(c)
				if isOut {
					c.NotCurrent = func() []string { return []string{east.name} }
				}
			}
			d.start()
			if _, err := north.service.fillFrom(t.Context(), west.index, nil, 1, 0); errors.Is(err, errNotKept) != isOut {
				t.Errorf("east is out: %t; got %v", isOut, err)
			}
		})
	}
}
