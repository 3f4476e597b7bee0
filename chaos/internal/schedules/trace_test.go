package schedules

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAttemptsAreMeasuredUntilTheFirstOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlayer(Schedule{}, Setup{Wallets: &proc.Deployment{Regions: [2]*proc.Region{{Name: "east"}, {Name: "west"}}}})
		p.shops = make([]*proc.Node, 2)
		var owners slot.Map
		owners[slot.Of("ann")].Region, owners[slot.Of("bob")].Region = "east", "west"
		p.owners.Store(&owners)
		p.recorder.Reset()

		o := p.newPayment("ann", "bob", 2)
		o.send = func(_ *player, _ context.Context, _ *order, region int) (history.Value, error) {
			time.Sleep(100 * time.Millisecond)
			if region == east {
				owners[slot.Of("ann")].Region = "west"
				return history.None, errors.New("503")
			}
			return history.Committed, nil
		}
		p.sendUntilAnswered(t.Context(), o)
		p.sendUntilAnswered(t.Context(), o)

		ctx, stopClients := context.WithCancel(t.Context())
		defer stopClients()
		cancelled := p.newPayment("ann", "bob", 2)
		cancelled.send = func(*player, context.Context, *order, int) (history.Value, error) {
			stopClients()
			return history.None, ctx.Err()
		}
		p.sendUntilAnswered(ctx, cancelled)

		want := []history.Op{
			{Gid: o.Key, Region: "east", From: "ann", To: "bob", FromHome: "east", ToHome: "west", Start: 400e6, End: 500e6, Outcome: history.Unknown, Error: "503"},
			{Gid: o.Key, Region: "west", From: "ann", To: "bob", FromHome: "west", ToHome: "west", Start: 800e6, End: 900e6, Outcome: history.OK, Value: history.Committed},
		}
		if got := p.recorder.Trace().Ops; !slices.Equal(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	})
}
