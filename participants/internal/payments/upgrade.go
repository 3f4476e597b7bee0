package payments

import (
	"context"
	"time"
)

const (
	upgradeTick = 2 * time.Second
	// A pass is followed by a pause of upgradeRest times its length, within these bounds.
	upgradeRest                      = 1000
	minUpgradePause, maxUpgradePause = time.Minute, 24 * time.Hour
)

// upgrader is the background job that completes the data of older releases and of imports.
type upgrader struct {
	service                *Service
	aliasesDue, openingDue time.Time
	hasWarned              bool
}

func dueAfter(began time.Time) time.Time {
	return time.Now().Add(min(max(upgradeRest*time.Since(began), minUpgradePause), maxUpgradePause))
}

func (u *upgrader) step(ctx context.Context) (time.Duration, error) {
	s := u.service
	if s.joining.Load() == nil {
		return upgradeTick, nil
	}
	if began := time.Now(); began.After(u.aliasesDue) {
		if err := s.restoreAliases(ctx); err != nil {
			return upgradeTick, err
		}
		u.aliasesDue = dueAfter(began)
	}
	switch isAudited, err := s.isAudited(ctx); {
	case err != nil:
		return upgradeTick, err
	case !isAudited && !u.hasWarned:
		u.hasWarned = true
		s.Log.Warn("deposits and withdrawals have no author and are in no book until you run lockstep participant set NAME --upgrade-format")
	case isAudited && time.Now().After(u.openingDue):
		began := time.Now()
		if isHome, err := s.books.PostOpening(ctx); err != nil || !isHome {
			return upgradeTick, err
		}
		u.openingDue = dueAfter(began)
	}
	return upgradeTick, nil
}
