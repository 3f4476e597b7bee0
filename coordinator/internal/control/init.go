package control

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
)

// PlanInit checks the regions for Init and returns those of the existing deployment, or nil if there is none.
func (s Membership) PlanInit(ctx context.Context, regions []string) ([]string, error) {
	if err := s.inFile("regions", regions...); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if errors.Is(err, arbiter.ErrNoDeployment) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := dep.Grows(regions); err != nil {
		return nil, &Error{Code: Invalid, Err: err}
	}
	return dep.Regions, nil
}

// Init creates the deployment and spreads the slots evenly over its regions. For an existing deployment it appends regions.
func (s Membership) Init(ctx context.Context, a Actor, regions []string) error {
	if err := s.inFile("regions", regions...); err != nil {
		return err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	return s.audited(ctx, a, "init", "regions "+strings.Join(regions, ", "), func() error {
		_, err := s.Arbiter.Deployment(ctx)
		isNew := errors.Is(err, arbiter.ErrNoDeployment)
		if err != nil && !isNew {
			return err
		}
		if err := s.Arbiter.Init(ctx, regions, time.Now(), func(n int) string { return regions[n%len(regions)] }); err != nil || !isNew {
			return err
		}
		return s.Arbiter.RaiseRecordFormat(ctx, format.Record.Version)
	})
}
