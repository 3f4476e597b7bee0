package settings

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file keeps every version of the settings. A version is copied before it is replaced, so the home of a document has all of
// its versions, except those that a release up to d8093132 has replaced.

// pastAccount is not longer than the settings' own id, so that the copy of the largest document fits a transaction too.
func pastAccount(id string, version int64) string {
	kind, _, tag := store.Split(id)
	return store.ID(store.KindPast, kind[:1]+strconv.FormatInt(version, 36), tag)
}

// keepPast copies a committed version with its times.
func keepPast(ctx context.Context, s *store.Store, id string, current store.Account) error {
	if current.Version == 0 {
		return nil
	}
	account := pastAccount(id, current.Version)
	if stored, err := s.Read(ctx, account); err != nil || stored[0].Version > 0 {
		return err
	}
	copied := current.Record
	copied.Version = 1
	return s.Commit(ctx, store.Change{Account: account, Write: &copied})
}

// Version returns a version of the document in an account, as it was stored.
func (s *Source) Version(ctx context.Context, id, number string) (json.RawMessage, error) {
	version, err := strconv.ParseInt(number, 10, 64)
	if err != nil || version < 1 {
		return nil, problem.Invalid("version", "it must be a number from 1 on")
	}
	switch stored, err := s.store.Read(ctx, id, pastAccount(id, version)); {
	case err != nil:
		return nil, err
	case stored[0].Version == version:
		return json.RawMessage(stored[0].Data), nil
	case stored[1].Version > 0:
		return json.RawMessage(stored[1].Data), nil
	}
	return nil, problem.NotFound("version", number)
}

// Period is a version of a merchant with the time at which it came into force.
type Period struct {
	*Merchant
	FromMS int64
}

// History has a merchant's versions, newest first.
type History []Period

// At returns the version that was in force at a time, or else the oldest. The history must not be empty.
func (h History) At(ms int64) *Merchant {
	for _, p := range h {
		if p.FromMS <= ms {
			return p.Merchant
		}
	}
	return h[len(h)-1].Merchant
}

// History returns the versions that were in force from a time on. Call it in the merchant's home.
// It returns store.ErrConflict while a new version is being committed.
func (s *Source) History(ctx context.Context, merchant string, fromMS int64) (h History, _ error) {
	id := store.MerchantAccount(merchant)
	stored, _, err := s.store.Local(ctx, id)
	if err == nil && stored.Pending > 0 {
		return nil, store.ErrConflict
	}
	for version := stored.Version; err == nil && version > 0; version-- {
		if stored.Version > 0 {
			m, err := store.Decode[*Merchant](stored)
			h = append(h, Period{m, stored.UpdatedMS})
			if err != nil || stored.UpdatedMS <= fromMS {
				return h, err
			}
		}
		stored, _, err = s.store.Local(ctx, pastAccount(id, version-1))
	}
	return h, err
}
