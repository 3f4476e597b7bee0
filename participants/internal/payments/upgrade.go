package payments

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

const (
	upgradeTick = 10 * time.Second
	// A pass is followed by a pause of upgradeRest times its length, within these bounds.
	upgradeRest                      = 1000
	minUpgradePause, maxUpgradePause = time.Minute, 24 * time.Hour
)

// relistedFor is how far back a process indexes the audit trail. The index's own walk reaches older records.
const relistedFor = 7 * 24 * time.Hour

// upgrader is the background job that completes the data of older releases and of imports.
type upgrader struct {
	service                *Service
	repairsDue, openingDue time.Time
	// isRepaired is set by a pass after the last older process has stopped.
	isRepaired bool
	// adoptions counts the steps of the finished adoptions before the last opening balance.
	adoptions int64
}

func dueAfter(began time.Time) time.Time {
	return time.Now().Add(min(max(upgradeRest*time.Since(began), minUpgradePause), maxUpgradePause))
}

func (u *upgrader) step(ctx context.Context) (time.Duration, error) {
	if u.service.joining.Load() == nil {
		return time.Second, nil
	}
	isAudited, err := u.service.isAudited(ctx)
	if err == nil && !u.isRepaired && (isAudited || time.Now().After(u.repairsDue)) {
		err = u.repair(ctx, isAudited)
	}
	if err == nil && isAudited {
		err = u.postOpening(ctx)
	}
	if err != nil {
		return time.Second, storecheck.UnlessUnconfirmed(err)
	}
	return upgradeTick, nil
}

// repair restores erased aliases, and indexes the records that an older process has replicated without listing them.
func (u *upgrader) repair(ctx context.Context, isAudited bool) error {
	s, began := u.service, time.Now()
	var records []string
	err := s.store.Scan(ctx, "kind = ? AND updated_ms >= ?", []any{store.KindAudit, s.store.Now().Add(-relistedFor).UnixMilli()}, func(id string, _ store.Account) error {
		records = append(records, id)
		return nil
	})
	if err := errors.Join(err, s.store.Listing.Repair(ctx, records), s.restoreAliases(ctx)); err != nil {
		return err
	}
	if !isAudited && u.repairsDue.IsZero() {
		s.Log.Warn("deposits and withdrawals have no author and are in no book until you run lockstep participant set NAME --upgrade-format")
	}
	u.repairsDue = dueAfter(began)
	u.isRepaired = isAudited
	return nil
}

func (u *upgrader) postOpening(ctx context.Context) error {
	var adoptions int64
	err := u.service.store.Scan(ctx, "kind = ?", []any{store.KindAdoption}, func(_ string, a store.Account) error {
		if isDone := a.DueMS == 0; isDone {
			adoptions += a.Version
		}
		return nil
	})
	began := time.Now()
	if err != nil || adoptions == u.adoptions && began.Before(u.openingDue) {
		return err
	}
	if isHome, err := u.service.books.PostOpening(ctx); err != nil || !isHome {
		return err
	}
	u.openingDue = dueAfter(began)
	u.adoptions = adoptions
	return nil
}
