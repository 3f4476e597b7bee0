package takeover

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// rowBytes bounds a coordinator's answer with one row, rowTimeout how long it is waited for before the next one is asked.
const (
	rowBytes   = 8 << 20
	rowTimeout = 2 * time.Second
)

// endedAbroad is engine.Regions's Ended: every other region is asked, for each may be the only one that has it. One that owns nothing is not
// waited for: it is lost for good, or everything was moved away from it.
func (s *Service) endedAbroad(ctx context.Context, gid txn.Gid) (where string, err error) {
	var g errgroup.Group
	regions := s.Regions()
	ended := make(chan string, len(regions))
	for name, r := range regions {
		if name == s.Region {
			continue
		}
		g.Go(func() error {
			finished, err := s.finishedIn(ctx, r.Admin, gid)
			if finished {
				ended <- name
			}
			if err != nil && ownsNothing(s.Place.Owners(), name) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("region %s: %w", name, err)
			}
			return nil
		})
	}
	err = g.Wait()
	select {
	case where = <-ended:
		return where, nil
	default:
		return "", err
	}
}

func ownsNothing(owners *slot.Map, region string) bool {
	if owners == nil {
		return false
	}
	for n := range owners {
		if owners[n].Region == region || owners[n].Region == "" {
			return false
		}
	}
	return true
}

// finishedIn asks a region's coordinators, one after the other, whether its journal has the end of a transaction.
func (s *Service) finishedIn(ctx context.Context, addresses []string, gid txn.Gid) (bool, error) {
	errs := []error{errors.New("none of its coordinators has answered")}
	for _, address := range addresses {
		row, err := s.rowAt(ctx, address, gid)
		if err == nil {
			return row.Row != nil && row.Row.Finish.Seq > 0, nil
		}
		errs = append(errs, err)
	}
	return false, errors.Join(errs...)
}

func (s *Service) rowAt(ctx context.Context, address string, gid txn.Gid) (row reconcile.RowAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	err = adminclient.Get(ctx, s.Admin, address+"/v1/drift/row?gid="+url.QueryEscape(string(gid)), rowBytes, &row)
	return row, err
}
