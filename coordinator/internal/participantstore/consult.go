package participantstore

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file asks the other witnesses what they know.

const (
	// PositionsPath is the admin route at which a coordinator reports Witness.RegionPositions.
	// A POST announces a position to the region, and reports what the region knows of that database.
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
		heard := w.tellRegion(r.Context(), entered)
		respond(rw, r, []Knowledge{{Position: w.Position(entered.ID), hearing: heard}}, nil)
	})
}

// RegionPositions returns what the coordinators of this region know.
func (w *Witness) RegionPositions(ctx context.Context) ([]Knowledge, error) {
	stored, err := w.consultRegion(ctx)
	if err != nil {
		return nil, err
	}
	partial, allEnrol := partiallyEntered(stored), w.allEnrol(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.knowledge()
	for i, k := range all {
		all[i].PartialEntry = k.PartialEntry || slices.Contains(partial, k.ID)
		all[i].AllEnrol = allEnrol
		all[i].Implies = w.known[k.ID].redundantLanes()
	}
	return all, nil
}

// consultRegion requires only this coordinator's own cluster.
func (w *Witness) consultRegion(ctx context.Context) (stored []Knowledge, _ error) {
	_, stored, err := w.learnFrom(ctx, w.Etcd)
	if err != nil {
		return nil, err
	}
	for i, cluster := range w.clusters() {
		if cluster == nil || cluster == w.Etcd {
			continue
		}
		_, more, err := w.learnFrom(ctx, cluster)
		if err != nil {
			w.Log.Debug("the participants' positions in another etcd cluster are unknown", "cluster", i, "err", err)
		}
		stored = append(stored, more...)
	}
	return stored, nil
}

func (w *Witness) clusters() []clientv3.KV {
	if w.Clusters == nil {
		return []clientv3.KV{w.Etcd}
	}
	return w.Clusters()
}

// Consult learns from this region's etcd, and from one coordinator of each other region that answers.
func (w *Witness) Consult(ctx context.Context) error {
	_, err := w.consult(ctx)
	return err
}

// consultation is the result of consult.
type consultation struct {
	// answeredAt has an admin address of each other region that answered.
	answeredAt map[string]string
	// unreachable lists the other regions, except those that run an older release.
	unreachable []string
	// complete means that every region answered.
	complete bool
	reports  []Knowledge
}

// silent returns every slot for each unreachable region.
func (c consultation) silent() unheard {
	missing := unheard{}
	for _, region := range c.unreachable {
		missing[region] = slotRange(0, slot.Count-1)
	}
	return missing
}

func (w *Witness) consult(ctx context.Context) (consultation, error) {
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	result, others := consultation{answeredAt: map[string]string{}}, maps.Clone(w.Regions())
	delete(others, w.Region)
	began := time.Now()
	var mu sync.Mutex
	var all sync.WaitGroup
	for name, region := range others {
		all.Go(func() {
			answer := w.consultAny(ctx, region.Admin)
			mu.Lock()
			defer mu.Unlock()
			if answer.address != "" {
				result.answeredAt[name] = answer.address
				result.reports = append(result.reports, answer.reports...)
			} else if !answer.olderRelease {
				result.unreachable = append(result.unreachable, name)
			}
		})
	}
	own, err := w.RegionPositions(ctx)
	all.Wait()
	result.reports = append(result.reports, own...)
	result.complete = err == nil && len(result.answeredAt) == len(others)
	if result.complete {
		w.allPeersEnrol.Store(!slices.ContainsFunc(result.reports, func(k Knowledge) bool { return !k.AllEnrol }))
	}
	w.noteUnforked(result, began)
	return result, err
}

// regionAnswer has no address if no witness of the region has answered.
type regionAnswer struct {
	address      string
	reports      []Knowledge
	olderRelease bool
}

// consultAny returns when one of a region's coordinators has answered, or none can.
func (w *Witness) consultAny(ctx context.Context, addresses []string) regionAnswer {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	answers := make(chan regionAnswer, len(addresses))
	var olderRelease atomic.Bool
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() {
			reports, err := w.learnFromPeer(ctx, http.MethodGet, address, nil)
			switch {
			case isOlderRelease(err):
				olderRelease.Store(true)
			case err != nil:
				w.Log.Debug("a coordinator did not report the participants' positions", "err", err)
			default:
				answers <- regionAnswer{address: address, reports: reports}
				stop()
			}
		})
	}
	all.Wait()
	close(answers)
	if answer, answered := <-answers; answered {
		return answer
	}
	return regionAnswer{olderRelease: olderRelease.Load()}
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
