package history

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file completes one account. Its work grows with that account's postings, and no other account waits for it.

// errDiffers means that an account stays blocked.
var errDiffers = errors.New("it is still blocked")

// RestoreHolds recreates the holds that an adoption had to leave out. It must precede Repair.
func (c CatchUp) RestoreHolds(ctx context.Context, id string, adopted Release) error {
	_, err := Ask[struct{}](ctx, c.Target, DoRestoreHolds, AccountRelease{Account: id, Release: adopted})
	return err
}

// Repair copies the postings of an account that Complete has blocked. It returns nil once the target has unblocked it.
func (c CatchUp) Repair(ctx context.Context, id string) error {
	rest, err := c.copyAccountPage(ctx, AccountPage{Account: id})
	if err != nil {
		return err
	}
	if err := c.unblock(ctx, id); !errors.Is(err, errDiffers) || rest.Next == nil {
		return err
	}
	if err := c.copyAccount(ctx, rest); err != nil {
		return err
	}
	return c.unblock(ctx, id)
}

// copiesByAccount reports whether both participants serve this file's actions. It names no account, so it reads no posting.
func (c CatchUp) copiesByAccount(ctx context.Context) (bool, error) {
	for _, at := range []Endpoint{c.Target, c.Source} {
		switch _, err := Ask[AccountPage](ctx, at, DoReadAccount, AccountPage{}); {
		case err == nil:
		case strings.Contains(err.Error(), "is not an action"): // Release d8093132 has no code of its own for this.
			return false, nil
		default:
			return false, fmt.Errorf("check whether both regions can copy by account: %w", err)
		}
	}
	return true, nil
}

func (c CatchUp) copyAccount(ctx context.Context, from AccountPage) (err error) {
	for {
		if from, err = c.copyAccountPage(ctx, from); err != nil || from.Next == nil {
			return err
		}
	}
}

// copyAccountPage returns the request for the following page.
func (c CatchUp) copyAccountPage(ctx context.Context, request AccountPage) (AccountPage, error) {
	page, err := Ask[AccountPage](ctx, c.Source, DoReadAccount, request)
	if err != nil {
		return request, fmt.Errorf("in %s: %w", c.SourceRegion, err)
	}
	_, err = Ask[struct{}](ctx, c.Target, DoWriteAccount, page)
	return AccountPage{Account: request.Account, Next: page.Next}, err
}

// unblock gives replication time to bring the target's latest credits to the source.
func (c CatchUp) unblock(ctx context.Context, id string) error {
	earlier, err := Ask[AccountPage](ctx, c.Target, DoReadAccount, AccountPage{Account: id})
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		source, err := Ask[AccountPage](ctx, c.Source, DoReadAccount, AccountPage{Account: id})
		if err != nil {
			return fmt.Errorf("in %s: %w", c.SourceRegion, err)
		}
		difference, err := Ask[Difference](ctx, c.Target, DoUnblock, AccountProof{Earlier: earlier, Source: source})
		if err != nil || difference.Cause == "" {
			return err
		}
		if !difference.Ahead || attempt == attempts {
			return fmt.Errorf("%w: %s", errDiffers, difference.Cause)
		}
		if err := delay.Sleep(ctx, time.Duration(attempt)*time.Second/2); err != nil {
			return err
		}
	}
}
