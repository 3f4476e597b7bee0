package shop

import (
	"cmp"
	"context"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/format"
)

// Mode says whether package gateway keeps the merchants' books for this service.
type Mode bool

// The modes of serve --replicated and of payments.
const (
	Alone  Mode = false
	Joined Mode = true
)

// joinedFormat is the first data format in which every process has the mode Joined.
const joinedFormat = 4

func (m Mode) format() format.Format {
	if m == Joined {
		return format.JoinedShop
	}
	return format.Shop
}

// join adds the table and the branches of the mode Joined.
func (s *Service) join(ctx context.Context) (err error) {
	if s.mode != Joined {
		return nil
	}
	for name, b := range channelBranches {
		b.RequireGlobal = true
		replicated.Handle(s.accounts, name, b)
	}
	replicated.Handle(s.accounts, branchUses, writeUses)
	replicated.Handle(s.accounts, branchImport, importState)
	s.outbox, err = outbox.Open(ctx, s.db, s.dialect, "shop_outbox", s.deriveItems)
	return err
}

// readAtItsHome returns an account, or why its home could not be read.
func (s *Service) readAtItsHome(ctx context.Context, id string) (snapshot, error) {
	v, err := s.load(ctx, id)
	return v[id], asProblem(cmp.Or(err, v[id].stale), id)
}

// IsJoined reports whether the deployment has switched to the data format of the mode Joined.
func (s *Service) IsJoined(ctx context.Context) (bool, error) {
	id := accountID(kindMerchant, "", "any")
	v, err := s.load(ctx, id)
	if err != nil || v[id].region == "" {
		return false, cmp.Or(err, v[id].stale)
	}
	return v[id].format >= joinedFormat, nil
}

// HasPayments reports whether this region knows a paid order.
func (s *Service) HasPayments(ctx context.Context) (bool, error) {
	found, err := s.List(ctx, payment.Filter{State: payment.Paid, Limit: 1})
	return len(found) > 0, err
}

// OpenMerchant opens a merchant's account, unless it is open in any currency.
func (s *Service) OpenMerchant(ctx context.Context, id, currency string) error {
	in := openRequest{target{kindMerchant, id}, opening{Currency: currency}}
	merchant, err := s.readAtItsHome(ctx, in.account())
	if err == nil && merchant.opening() == nil {
		_, err = s.open(ctx, in)
	}
	return err
}

// Income returns all of a merchant's payments less its refunds. The currency is empty if its account is not open.
func (s *Service) Income(ctx context.Context, id string) (currency string, net int64, _ error) {
	merchant, err := s.readAtItsHome(ctx, accountID(kindMerchant, "", id))
	return cmp.Or(merchant.opening(), &opening{}).Currency, merchant.Received - merchant.Spent, err
}

// GetByOrderNo is Get for a known merchant, which needs only that merchant's home.
func (s *Service) GetByOrderNo(ctx context.Context, merchant, orderNo string) (*payment.Payment, error) {
	id := orderID(merchant, orderNo)
	order, err := s.readAtItsHome(ctx, id)
	if err == nil && order.payment() == nil {
		err = asProblem(s.unpaid(ctx, id, order, notFound(payment.PaymentID(merchant, orderNo))), id)
	}
	if err != nil {
		return nil, err
	}
	p, err := s.present(ctx, order)
	return p, asProblem(err, id)
}
