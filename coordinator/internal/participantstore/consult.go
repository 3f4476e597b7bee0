package participantstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file asks the other witnesses what they know.

const (
	// PositionsPath is the admin route at which a coordinator reports Witness.RegionPositions.
	PositionsPath = "/v1/region/participant-stores"
	// consultTimeout is how long a region may take before it counts as unreachable. Run then asks it again every few seconds.
	consultTimeout = 3 * time.Second
	answerBytesMax = 16 << 20
)

// RegionPositions returns what the coordinators of this region know.
func (w *Witness) RegionPositions(ctx context.Context) ([]storecheck.Position, error) {
	if err := w.consultRegion(ctx); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.positions(), nil
}

// consultRegion requires only this coordinator's own cluster.
func (w *Witness) consultRegion(ctx context.Context) error {
	if _, err := w.learnFrom(ctx, w.Etcd); err != nil || w.OtherClusters == nil {
		return err
	}
	others, err := w.OtherClusters()
	for _, cluster := range others {
		_, unread := w.learnFrom(ctx, cluster)
		err = errors.Join(err, unread)
	}
	if err != nil {
		w.Log.Debug("the participants' positions in another etcd cluster are unknown", "err", err)
	}
	return nil
}

// Consult learns from this region's etcd, and from every coordinator of another region that answers.
func (w *Witness) Consult(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	var all sync.WaitGroup
	defer all.Wait()
	for name, region := range w.Regions() {
		if name != w.Region {
			all.Go(func() { w.consultAny(ctx, region.Admin) })
		}
	}
	return w.consultRegion(ctx)
}

// consultAny returns when one of a region's coordinators has answered, or none can.
func (w *Witness) consultAny(ctx context.Context, addresses []string) {
	ctx, answered := context.WithCancel(ctx)
	defer answered()
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() {
			var positions []storecheck.Position
			raw, err := adminclient.Send(ctx, w.Admin, "", http.MethodGet, address+PositionsPath, nil, answerBytesMax)
			if err == nil {
				err = json.Unmarshal(raw, &positions)
			}
			if err != nil {
				w.Log.Debug("a coordinator did not report the participants' positions", "err", err)
				return
			}
			w.Learn(positions...)
			answered()
		})
	}
	all.Wait()
}

// meet consults the witnesses for a challenge. That begins after the challenge was made, and continues if the caller leaves.
func (w *Witness) meet(ctx context.Context, id, challenge string) error {
	met := w.consulting.DoChan(challenge, func() (any, error) {
		if err := w.Consult(context.WithoutCancel(ctx)); err != nil {
			return nil, fmt.Errorf("check the participant's database: %w", err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if d := w.known[id]; d != nil {
			d.met[challenge] = time.Now()
		}
		return nil, nil
	})
	select {
	case result := <-met:
		return result.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
