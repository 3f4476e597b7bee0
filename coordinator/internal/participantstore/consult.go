package participantstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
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
func (w *Witness) RegionPositions(ctx context.Context) ([]Knowledge, error) {
	stored, err := w.consultRegion(ctx)
	if err != nil {
		return nil, err
	}
	partial := partiallyEntered(stored)
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.knowledge()
	for i, k := range all {
		all[i].PartialEntry = k.PartialEntry || slices.Contains(partial, k.ID)
	}
	return all, nil
}

// consultRegion requires only this coordinator's own cluster.
func (w *Witness) consultRegion(ctx context.Context) (stored []Knowledge, _ error) {
	_, stored, err := w.learnFrom(ctx, w.Etcd)
	if err != nil || w.OtherClusters == nil {
		return stored, err
	}
	others, err := w.OtherClusters()
	for _, cluster := range others {
		_, more, unread := w.learnFrom(ctx, cluster)
		stored = append(stored, more...)
		err = errors.Join(err, unread)
	}
	if err != nil {
		w.Log.Debug("the participants' positions in another etcd cluster are unknown", "err", err)
	}
	return stored, nil
}

// Consult learns from this region's etcd, and from one coordinator of each other region that answers.
func (w *Witness) Consult(ctx context.Context) error {
	_, err := w.consult(ctx)
	return err
}

// consultation is the result of consult.
type consultation struct {
	// reachable has the admin addresses of this region and of those that answered, by region.
	reachable map[string][]string
	// complete means that every region answered.
	complete bool
	reports  []Knowledge
}

func (w *Witness) consult(ctx context.Context) (consultation, error) {
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	result, regions := consultation{reachable: map[string][]string{}}, w.Regions()
	began := time.Now()
	var mu sync.Mutex
	var all sync.WaitGroup
	for name, region := range regions {
		all.Go(func() {
			var reports []Knowledge
			answered := name == w.Region
			if !answered {
				reports, answered = w.consultAny(ctx, region.Admin)
			}
			mu.Lock()
			defer mu.Unlock()
			if answered {
				result.reachable[name] = region.Admin
				result.reports = append(result.reports, reports...)
			}
		})
	}
	own, err := w.RegionPositions(ctx)
	all.Wait()
	result.reports = append(result.reports, own...)
	result.complete = err == nil && len(result.reachable) == len(regions)
	w.noteUnforked(result, began)
	return result, err
}

// consultAny returns when one of a region's coordinators has answered, or none can.
func (w *Witness) consultAny(ctx context.Context, addresses []string) (_ []Knowledge, answered bool) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	answers := make(chan []Knowledge, len(addresses))
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() {
			reports, err := w.learnFromPeer(ctx, http.MethodGet, address, nil)
			if err != nil {
				w.Log.Debug("a coordinator did not report the participants' positions", "err", err)
				return
			}
			answers <- reports
			stop()
		})
	}
	all.Wait()
	close(answers)
	reports, answered := <-answers
	return reports, answered
}

func (w *Witness) learnFromPeer(ctx context.Context, method, address string, body []byte) (reports []Knowledge, _ error) {
	raw, err := adminclient.Send(ctx, w.Admin, "", method, address+PositionsPath, body, answerBytesMax)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, &reports); err != nil {
		return nil, fmt.Errorf("decode the positions of %s: %w", address, err)
	}
	w.learn(reports)
	return reports, nil
}
