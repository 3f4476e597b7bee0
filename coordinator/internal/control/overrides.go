package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
)

// This file has the decisions with which an operator ends the wait of a self-check.

// ConfirmMoved lets the coordinator start that --refuse-moved-etcd holds back, and returns once it serves.
func (s Recovery) ConfirmMoved(ctx context.Context, a Actor, region string, wait time.Duration, progress func(string)) error {
	if err := s.inFile("region", region); err != nil {
		return err
	}
	refused, err := s.refusedIn(ctx, region)
	if err != nil {
		return err
	}
	moved := slices.DeleteFunc(refused, func(c witness.Refused) bool { return !c.Moved })
	if len(moved) == 0 {
		return fail(Conflict, Action{Kind: ShowStatus}, "no running coordinator of %s is refused only for a moved etcd; nothing was changed", region)
	}
	// Only one of each cluster is confirmed. The others follow if they share its etcd, and are outdated copies otherwise.
	// It is the latest, because the refusal of a killed process stays listed for some seconds.
	slices.SortFunc(moved, func(a, b witness.Refused) int {
		return cmp.Or(a.Cluster-b.Cluster, cmp.Compare(b.Announced, a.Announced))
	})
	for _, c := range slices.CompactFunc(moved, func(a, b witness.Refused) bool { return a.Cluster == b.Cluster }) {
		if s.servesCluster(ctx, c) {
			return fail(RegionAlive, Action{Kind: ShowStatus}, "another coordinator of %s still serves on the original of the etcd at %s; nothing was changed there", region, text.Escape(c.Address))
		}
		if err := s.audited(ctx, a, "confirm moved", fmt.Sprintf("the original of the etcd of %s at %s has stopped", region, c.Address), func() error {
			ctx, cancel := s.within(ctx)
			defer cancel()
			return witness.ConfirmMoved(ctx, s.Arbiter, c)
		}); err != nil {
			return err
		}
		if err := s.await(ctx, wait, progress, func(ctx context.Context) (string, error) {
			if s.servesCluster(ctx, c) {
				return "", nil
			}
			return "waiting for the coordinator at " + text.Escape(c.Address) + " to serve", nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// servesCluster reports whether any coordinator serves the slots of a refused one.
func (s Recovery) servesCluster(ctx context.Context, c witness.Refused) bool {
	return slices.ContainsFunc(s.File.Regions[c.Region].Admin, func(base string) bool {
		var serving witness.Serving
		return s.Regions.CallAt(ctx, base, http.MethodGet, witness.Path, &serving) == nil && serving.Cluster == c.Cluster
	})
}

// LiftBound makes a region's coordinators ignore --max-unreplicated-age for a period. It needs no arbiter, so they audit it in their logs.
func (s Recovery) LiftBound(ctx context.Context, region string, period time.Duration, reason string) error {
	if err := s.inFile("region", region); err != nil {
		return err
	}
	path := adminclient.LiftBoundPath + "?" + url.Values{"for": {period.String()}, "reason": {reason}}.Encode()
	addresses := s.File.Regions[region].Admin
	var failures []error
	for _, base := range addresses {
		if err := s.Regions.CallAt(ctx, base, http.MethodPost, path, &struct{}{}); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) > 0 || len(addresses) == 0 {
		return fail(Incomplete, Action{Kind: ShowStatus}, "%d of the %d coordinators of %s have confirmed the change: %w", len(addresses)-len(failures), len(addresses), region, errors.Join(failures...))
	}
	return nil
}

// TakeOver lets a restored deployment call participants that were not restored with it.
func (s Recovery) TakeOver(ctx context.Context, a Actor, takeover confinement.Takeover) error {
	return s.audited(ctx, a, "take over", takeover.String(), func() error {
		ctx, cancel := s.within(ctx)
		defer cancel()
		return takeover.Apply(ctx, s.Arbiter)
	})
}
