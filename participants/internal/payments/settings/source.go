// Package settings has what operators configure at run time: the service's settings, and each merchant's.
package settings

import (
	"context"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// Source reads and replaces the settings. It is safe for concurrent use. Callers must not change what it returns.
type Source struct {
	store     *store.Store
	prepare   func(context.Context) error
	settings  cache[*Settings]
	merchants cache[*Merchant]
}

// NewSource calls prepare before each Current, so that it can store the first settings.
func NewSource(documents *store.Store, prepare func(context.Context) error) *Source {
	return &Source{store: documents, prepare: prepare, settings: cache[*Settings]{parse: Parse}, merchants: cache[*Merchant]{parse: ParseMerchant}}
}

// Current returns the cached settings, which must exist.
func (s *Source) Current(ctx context.Context) (*Settings, error) {
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	c, err := s.settings.get(ctx, s.store, store.SettingsAccount)
	if err == nil && c == nil {
		err = problem.Unavailable("the gateway has no settings yet; an operator must send PUT /settings")
	}
	return c, err
}

// Fetch reads the settings in their home.
func (s *Source) Fetch(ctx context.Context) (*Settings, error) {
	c, err := s.settings.fetch(ctx, s.store, store.SettingsAccount)
	if err == nil && c == nil {
		err = problem.NotFound("document", "settings")
	}
	return c, err
}

// Put stores validated settings, and sets their version. The previous ones stay in force if it fails.
func (s *Source) Put(ctx context.Context, c *Settings, edit Edit[*Settings]) (*Settings, error) {
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	return s.settings.put(ctx, s.store, store.SettingsAccount, c, edit)
}

// Merchant returns a merchant's cached settings, or nil.
func (s *Source) Merchant(ctx context.Context, id string) (*Merchant, error) {
	return s.merchants.get(ctx, s.store, store.MerchantAccount(id))
}

// LocalMerchant is Merchant, but also returns nil for settings that have not reached this region.
func (s *Source) LocalMerchant(ctx context.Context, id string) (*Merchant, error) {
	return s.merchants.local(ctx, s.store, store.MerchantAccount(id))
}

// FetchMerchant reads a merchant's settings in their home. They must exist.
func (s *Source) FetchMerchant(ctx context.Context, id string) (m *Merchant, err error) {
	if MerchantPattern.MatchString(id) {
		m, err = s.merchants.fetch(ctx, s.store, store.MerchantAccount(id))
	}
	if err == nil && m == nil {
		err = problem.NotFound("merchant", id)
	}
	return m, err
}

// PutMerchant is Put for a merchant.
func (s *Source) PutMerchant(ctx context.Context, id string, m *Merchant, edit Edit[*Merchant]) (*Merchant, error) {
	return s.merchants.put(ctx, s.store, store.MerchantAccount(id), m, edit)
}

// AddDefaultMerchant gives a merchant that has only a balance account its first version. It leaves an existing one.
func (s *Source) AddDefaultMerchant(ctx context.Context, name, currency string) error {
	_, err := store.Update(ctx, s.store, store.MerchantAccount(MerchantID(name)), func(m *Merchant) error {
		if m.Version == 0 {
			*m = *DefaultMerchant(name, currency)
		}
		return nil
	})
	return err
}

// MerchantIn returns the merchant in an account that the caller has read, or a newer version.
func (s *Source) MerchantIn(id string, a store.Account) (*Merchant, error) {
	if m, _ := s.merchants.lookUp(store.MerchantAccount(id), s.store.Now()); m != nil && m.Version >= a.Version {
		return m, nil
	}
	return s.merchants.adopt(s.store, store.MerchantAccount(id), a)
}
