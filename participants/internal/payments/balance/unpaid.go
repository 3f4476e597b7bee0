package balance

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// unpaid returns the answer for an order whose snapshot has no successful payment: final, unless one may still appear.
//
// A payment is coordinated in its buyer's slot, and slots recover from a failover one by one. The buyer of a lost payment is
// unknown, so every slot must have recovered. The order is read again after that check, because the last recovery may have
// ended after the snapshot.
func (s *Service) unpaid(ctx context.Context, id string, order core.Snapshot, final error) error {
	if err := order.Missing(nil); err != nil {
		return err
	}
	_, ref, _ := core.SplitID(id)
	regions, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: []string{ref}, EveryRegion: true})
	if err != nil {
		return coordinatorProblem("", err)
	}
	for _, region := range regions {
		if failed := region.GetFailedRegion(); failed != "" {
			return core.Snapshot{FailedRegion: failed}.Missing(final)
		}
	}
	if order, err = s.readAtItsHome(ctx, id); err != nil {
		return err
	}
	if p := order.Payment(); p != nil && p.State != payment.Refused && !order.IsLost() {
		return core.ErrBusy
	}
	return order.Missing(final)
}
