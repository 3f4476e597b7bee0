package participantstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file asks the other witnesses what they know.

const (
	// PositionsPath is the admin route at which a coordinator reports Witness.RegionPositions.
	// A POST passes its body to Witness.Entered, and reports that database's position.
	PositionsPath = "/v1/region/participant-stores"
	// consultTimeout is how long a region may take before it counts as unreachable. Run then asks it again every few seconds.
	consultTimeout = 3 * time.Second
	answerBytesMax = 16 << 20
)

// Mount serves PositionsPath. respond writes a result or an error.
func (w *Witness) Mount(mux *http.ServeMux, respond func(http.ResponseWriter, *http.Request, any, error)) {
	mux.HandleFunc("GET "+PositionsPath, func(rw http.ResponseWriter, r *http.Request) {
		positions, err := w.RegionPositions(r.Context())
		respond(rw, r, positions, err)
	})
	mux.HandleFunc("POST "+PositionsPath, func(rw http.ResponseWriter, r *http.Request) {
		var entered storecheck.Position
		if err := json.NewDecoder(http.MaxBytesReader(rw, r.Body, 64<<10)).Decode(&entered); err != nil {
			http.Error(rw, "body: "+err.Error(), http.StatusBadRequest)
			return
		}
		w.Entered(entered)
		respond(rw, r, []storecheck.Position{w.Position(entered.ID)}, nil)
	})
}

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

// Consult learns from this region's etcd, and from one coordinator of each other region that answers.
func (w *Witness) Consult(ctx context.Context) error {
	_, err := w.consult(ctx)
	return err
}

// consult is Consult. It returns the admin addresses of this region and of those that answered.
func (w *Witness) consult(ctx context.Context) (reachable []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	for name, region := range w.Regions() {
		all.Go(func() {
			if name == w.Region || w.consultAny(ctx, region.Admin) {
				mu.Lock()
				defer mu.Unlock()
				reachable = append(reachable, region.Admin...)
			}
		})
	}
	err := w.consultRegion(ctx)
	all.Wait()
	return reachable, err
}

// consultAny returns when one of a region's coordinators has answered, or none can.
func (w *Witness) consultAny(ctx context.Context, addresses []string) bool {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var answered atomic.Bool
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() {
			if err := w.learnFromPeer(ctx, http.MethodGet, address, nil); err != nil {
				w.Log.Debug("a coordinator did not report the participants' positions", "err", err)
				return
			}
			answered.Store(true)
			stop()
		})
	}
	all.Wait()
	return answered.Load()
}

func (w *Witness) learnFromPeer(ctx context.Context, method, address string, body []byte) error {
	raw, err := adminclient.Send(ctx, w.Admin, "", method, address+PositionsPath, body, answerBytesMax)
	if err != nil {
		return err
	}
	var positions []storecheck.Position
	if err := json.Unmarshal(raw, &positions); err != nil {
		return fmt.Errorf("decode the positions of %s: %w", address, err)
	}
	w.Learn(positions...)
	return nil
}
