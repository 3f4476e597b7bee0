package balance

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// hasChannels reports whether the service offers the data format in which it shares its orders with channel payments.
func (s *Service) hasChannels() bool { return s.options.Format.Version >= core.JoinedFormat }

// join adds the table and the branches of that format.
func (s *Service) join(ctx context.Context) (err error) {
	if !s.hasChannels() {
		return nil
	}
	for name, b := range core.ChannelBranches {
		b.RequireGlobal = true
		replicated.Handle(s.accounts, name, b)
	}
	replicated.Handle(s.accounts, core.BranchUses, core.WriteUses)
	replicated.Handle(s.accounts, core.BranchImport, core.ImportState)
	if s.outbox, err = outbox.Open(ctx, s.db, s.dialect, "shop_outbox", s.deriveItems); err != nil {
		return err
	}
	return s.openListing(ctx)
}

// readAtItsHome returns an account, or why its home could not be read.
func (s *Service) readAtItsHome(ctx context.Context, id string) (core.Snapshot, error) {
	v, err := s.load(ctx, id)
	return v[id], asProblem(cmp.Or(err, v[id].Stale), id)
}

// HasFormat reports whether the deployment has switched to a data format.
func (s *Service) HasFormat(ctx context.Context, format int) (bool, error) {
	id := core.AccountID(core.KindMerchant, "", "any")
	v, err := s.load(ctx, id)
	if err != nil || v[id].Region == "" {
		return false, cmp.Or(err, v[id].Stale)
	}
	return v[id].Format >= format, nil
}

// checkName lets an account that an older release has opened answer its repeats and reversals.
func (s *Service) checkName(ctx context.Context, merchant string) error {
	if s.options.CheckName == nil {
		return nil
	}
	refusal := s.options.CheckName(merchant)
	if refusal == nil {
		return nil
	}
	if currency, _, err := s.Income(ctx, merchant); err != nil || currency != "" {
		return err
	}
	return refusal
}

// HasPayments reports whether this region knows a paid order.
func (s *Service) HasPayments(ctx context.Context) (bool, error) {
	found, err := s.List(ctx, payment.Filter{State: payment.Paid, Limit: 1})
	return len(found) > 0, err
}

// OpenMerchant opens a merchant's account, unless it is open in any currency. It returns the account's currency.
func (s *Service) OpenMerchant(ctx context.Context, id, currency string) (string, error) {
	in := openRequest{target: target{core.KindMerchant, id}, Opening: core.Opening{Currency: currency}}
	merchant, err := s.readAtItsHome(ctx, in.account())
	if err == nil && merchant.Opening() == nil {
		_, err = s.open(ctx, in)
	}
	return cmp.Or(merchant.Opening(), &in.Opening).Currency, err
}

// Income returns all of a merchant's payments less its refunds. The currency is empty if its account is not open.
func (s *Service) Income(ctx context.Context, id string) (currency string, net int64, _ error) {
	merchant, err := s.readAtItsHome(ctx, core.AccountID(core.KindMerchant, "", id))
	return cmp.Or(merchant.Opening(), &core.Opening{}).Currency, merchant.Received - merchant.Spent, err
}

// GetByOrderNo is Get for a known merchant, which needs only that merchant's home.
func (s *Service) GetByOrderNo(ctx context.Context, merchant, orderNo string) (*payment.Payment, error) {
	id := core.OrderID(merchant, orderNo)
	order, err := s.readConfirmed(ctx, id)
	if err == nil && order.Payment() == nil {
		err = asProblem(s.unpaid(ctx, id, order, core.NotFoundProblem(payment.PaymentID(merchant, orderNo))), id)
	}
	if err != nil {
		return nil, err
	}
	p, err := s.present(ctx, order)
	return p, asProblem(err, id)
}

// CheckTopUp returns a problem unless a buyer can receive an amount now. claimsBuyer says whether the top-up must set core.Stake.ClaimsBuyer.
func (s *Service) CheckTopUp(ctx context.Context, buyer, currency string, amount int64) (claimsBuyer bool, err error) {
	if err := checkID("top_up", buyer); err != nil {
		return false, err
	}
	claimsBuyer, err = run[bool](ctx, &pass{service: s}, core.TopUp{Buyer: buyer, Currency: currency, Amount: amount})
	err = asProblem(err, "")
	if problem, ok := errors.AsType[*payment.Problem](err); ok && problem.Field == "buyer" {
		problem.Field = "top_up"
	}
	return claimsBuyer, err
}

// CheckReservation returns a problem unless a channel payment may name a reservation's id. Its claim checks that the reservation is open.
func (s *Service) CheckReservation(ctx context.Context, merchant, orderNo, id string) error {
	own := payment.OrderID(merchant, orderNo)
	unknown := core.InvalidProblem("order", "the merchant has no such reservation; that of this order_no would have the id %s", own)
	if ref, ok := strings.CutPrefix(id, core.OrderPrefix); !ok || !refPattern.MatchString(ref) {
		return unknown
	}
	switch order, err := s.readAtItsHome(ctx, core.ReservationAccount(merchant, id)); {
	case err != nil:
		return err
	case order.Order() == nil && order.Missing(nil) != nil:
		return order.Missing(nil)
	case id == own:
		return order.RequireFormat(core.ExtendedFormat, "order", "this field")
	case order.Order() == nil:
		return unknown
	default:
		return order.RequireFormat(core.AuditedFormat, "order", "the reservation of another order_no")
	}
}

// CheckUnreserved returns a problem if an order number has a reservation.
func (s *Service) CheckUnreserved(ctx context.Context, merchant, orderNo string) error {
	order, err := s.readAtItsHome(ctx, core.OrderID(merchant, orderNo))
	if err == nil && order.HasReservation() {
		return core.ErrOrderReserved.Problem("")
	}
	return err
}

// ReservedItems returns the articles of orders whose reservations are not released, from this region's database.
func (s *Service) ReservedItems(ctx context.Context, orders []string) (map[string][]inventory.Item, error) {
	found, err := s.readLocally(ctx, orders)
	items := map[string][]inventory.Item{}
	for id, order := range found {
		if order.State.HasReservation() {
			items[id] = order.State.Order().Items
		}
	}
	return items, err
}

// StakeBranches returns the branches that change a channel payment's stake in this service.
func (s *Service) StakeBranches(before, after core.Stake) []client.Branch {
	return core.StakeBranches(s.name, before, after)
}
