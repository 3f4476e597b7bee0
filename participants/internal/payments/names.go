package payments

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file makes a merchant's own name and its alias mean one merchant. If both had a balance account, each could pay an order.

// findMerchant takes either name. A merchant that has only a balance account has default settings, which are not stored yet.
func (s *Service) findMerchant(ctx context.Context, name string) (id string, m *settings.Merchant, isStored bool, err error) {
	id = s.merchantID(name)
	m, missing := s.Settings.FetchMerchant(ctx, id)
	isIntact := m != nil && (m.Alias != nil || !settings.IsAlias(id))
	if isIntact || m == nil && !problem.IsNotFound(missing) || barrier.CheckID("id", name, 64) != nil {
		return id, m, m != nil, missing
	}
	if j, err := s.joined(ctx); j == nil {
		return id, m, m != nil, cmp.Or(err, missing)
	}
	if name, err = s.ownName(ctx, name); err != nil {
		return id, nil, false, err
	}
	if m != nil { // An older release has erased its alias.
		restored := *m
		restored.Alias = settings.AliasOf(name)
		return id, &restored, true, nil
	}
	currency, _, err := s.Balances.Income(ctx, name)
	if err != nil || currency == "" {
		return id, nil, false, cmp.Or(err, problem.NotFound("merchant", name))
	}
	return id, settings.DefaultMerchant(name, currency), false, nil
}

// storedMerchant also stores the default settings, so that the merchant is settled and its earlier payments keep their fee of zero.
func (s *Service) storedMerchant(ctx context.Context, name string) (string, *settings.Merchant, error) {
	id, m, isStored, err := s.findMerchant(ctx, name)
	if err == nil && !isStored {
		err = s.Settings.AddDefaultMerchant(ctx, m.BalanceID(id), m.Currency)
	}
	return id, m, err
}

// ownName returns the name behind an alias. It returns any other name unchanged.
func (s *Service) ownName(ctx context.Context, name string) (own string, err error) {
	if s.Balances == nil || !settings.IsAlias(name) {
		return name, nil
	}
	if m, err := s.Settings.Merchant(ctx, name); err != nil || m != nil && m.Alias != nil {
		return m.BalanceID(name), err
	}
	own = name
	err = s.Balances.EachMerchant(ctx, func(other, _ string) {
		if other != name && settings.MerchantID(other) == name {
			own = other
		}
	})
	return own, err
}

// refuseReservedName is balance.Options.CheckName.
func refuseReservedName(name string) error {
	if name == core.TransferMerchant {
		return problem.Invalid("merchant", "the service uses the id %s itself", name)
	}
	if settings.IsAlias(name) {
		return problem.Invalid("merchant", "%s is an alias for signed requests; GET /merchants/%[1]s has the merchant's own id in alias.balance_api", name)
	}
	return nil
}

// screenAlias refuses the balance payments that an erased alias would let pay an order again.
func (s *Service) screenAlias(ctx context.Context, name, orderNo string) (refusal string, _ error) {
	switch id := settings.MerchantID(name); {
	case !settings.IsAlias(id):
		return "", nil
	case id == name:
		return "no_merchant", nil
	default:
		p, err := s.gateway.ClaimOf(ctx, id, orderNo)
		if p != nil && p.Claimant != name {
			return "duplicate_order", nil
		}
		return "", err
	}
}

// restoreAliases repairs the merchants that a release up to d8093132 has saved under their aliases.
func (s *Service) restoreAliases(ctx context.Context) error {
	var erased []string
	err := s.store.Scan(ctx, "kind = ? AND updated_ms > 0", []any{store.KindMerchant}, func(account string, a store.Account) error {
		m, err := store.Decode[settings.Merchant](a)
		if _, _, id := store.Split(account); settings.IsAlias(id) && m.Alias == nil {
			erased = append(erased, id)
		}
		return err
	})
	for _, id := range erased {
		name, failure := s.ownName(ctx, id)
		if failure == nil && name != id {
			s.Log.Warn("restoring a merchant's erased alias; look in GET /payments for an order number that is paid twice", "merchant", name)
			_, failure = s.Settings.PatchMerchant(ctx, id, settings.Patch{"reason": "an earlier release erased the alias"}, settings.Edit[*settings.Merchant]{
				By: "upgrade", Admit: func(_ context.Context, m *settings.Merchant) error {
					m.Alias = settings.AliasOf(name)
					return nil
				},
			})
		}
		err = errors.Join(err, failure)
	}
	return err
}
