package takeover

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file has the questions that every region must answer before a correction of a transaction counts.

const endPoll = 100 * time.Millisecond

// AwaitEndEverywhere waits until each region's journal has the end of a transaction.
func (s *Service) AwaitEndEverywhere(ctx context.Context, gid txn.Gid) error {
	for name, region := range s.Regions() {
		for {
			isFinished, err := s.finishedIn(ctx, region.Admin, gid)
			if isFinished {
				break
			}
			if !delay.Wait(ctx, endPoll) {
				return fmt.Errorf("region %s: %w", name, errors.Join(err, ctx.Err()))
			}
		}
	}
	return nil
}

// RequireRoute fails if a running coordinator does not serve a route, and so is of an older release.
// With everyRegion, it also fails if a region does not answer.
func (s *Service) RequireRoute(ctx context.Context, route string, everyRegion bool) error {
	for name, region := range s.Regions() {
		var failures error
		hasAnswered := false
		for _, address := range region.Admin {
			once, cancel := context.WithTimeout(ctx, rowTimeout)
			_, err := adminclient.Send(once, s.Admin, "", http.MethodGet, address+route, nil, adminclient.MaxBytes)
			cancel()
			if status, ok := errors.AsType[*adminclient.StatusError](err); ok && status.Code == http.StatusNotFound {
				return fmt.Errorf("the coordinator at %s is of an older release, which would misread the correction; upgrade it first", address)
			}
			hasAnswered, failures = hasAnswered || err == nil, errors.Join(failures, err)
		}
		if !hasAnswered && everyRegion {
			return fmt.Errorf("nothing was changed, because region %s must read the correction, and does not answer: %w", name, failures)
		}
	}
	return nil
}
