package dev

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/controlhttp"
)

// This file waits for what the coordinators do by themselves with --survive region.

const (
	devFailbackAfter = 10 * time.Second
	unattendedLimit  = 3 * time.Minute
)

// IsProtected reports whether the deployment would survive the loss of a region.
func IsProtected(s *control.Status) bool { return s.Survival != nil && s.Survival.Survives }

// hasAllRegions is IsProtected, apart from the accounts that status names.
func hasAllRegions(s *control.Status) bool {
	return IsProtected(s) || s.Survival != nil && s.Survival.Partly
}

// isFailedOver reports whether a region that answers owns all slots.
func isFailedOver(s *control.Status) bool {
	owners := slices.Compact(slices.Clone(s.Owners))
	return s.Operation == nil && len(owners) == 1 && slices.ContainsFunc(s.Regions, func(r control.Region) bool { return r.Region == owners[0] && r.Status != nil })
}

// awaitStatus returns a line that says how long it has waited.
func (d *dev) awaitStatus(ctx context.Context, what string, holds func(*control.Status) bool) (string, error) {
	region := devRegions[slices.IndexFunc(devRegions, func(name string) bool { return name != d.state.Lost })]
	began := time.Now()
	if err := AwaitStatus(ctx, d.endpoint(region, "admin"), what, holds); err != nil {
		return "", err
	}
	return fmt.Sprintf("After %v and no command, %s.\n", time.Since(began).Round(time.Second), what), nil
}

// AwaitStatus polls a coordinator's status until a condition holds.
func AwaitStatus(ctx context.Context, adminURL, what string, holds func(*control.Status) bool) error {
	for began := time.Now(); ; time.Sleep(time.Second) {
		status, err := readStatus(ctx, adminURL)
		if err == nil && holds(&status) {
			return nil
		}
		if ctx.Err() != nil || time.Since(began) > unattendedLimit {
			return errors.Join(fmt.Errorf("waited in vain until %s; see lockstep region status", what), problemsOf(status, err))
		}
	}
}

func readStatus(ctx context.Context, adminURL string) (status control.Status, _ error) {
	err := adminclient.Get(ctx, http.DefaultClient, adminURL+controlhttp.Prefix+"status", adminclient.MaxBytes, &status)
	return status, err
}

// problemsOf takes the results of readStatus.
func problemsOf(status control.Status, err error) error {
	for _, issue := range status.Issues {
		err = errors.Join(err, errors.New(issue.Summary))
	}
	return err
}
