package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/backup"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// ErrStoresRefused is wrapped by the error of Run when the region's witnesses no longer accept the coordinator's stores.
// Call New again: it reports the cause to callers and operators, and returns when the region has been recovered.
var ErrStoresRefused = errors.New("the stores are refused")

// errStoresChanged makes New start again.
var errStoresChanged = errors.New("the stores have changed")

// witnessedStore returns the engine's store. With several regions it also prepares the guard of the stores.
func (s *Server) witnessedStore() engine.Store {
	r, store := s.regions, engine.Store(s.regionStore())
	if s.databases != nil {
		store = s.databases.Beside(store)
	}
	if r == nil {
		return store
	}
	r.witness = &witness.Guard{Region: s.cfg.Region, Index: r.place.Index(), Clusters: 1, Etcd: s.etcd, Journal: s.journal, Arbiter: r.arbiter, Log: s.log}
	if s.shards != nil {
		r.witness.Cluster, r.witness.Clusters = s.shards.Own(), s.shards.Count()
	}
	return r.witness.Watch(store)
}

// bindAndNoteStores is bindStores. It leaves the result in the arbiter, because a coordinator that exits cannot be asked.
func (s *Server) bindAndNoteStores(ctx context.Context) error {
	refusal := s.bindStores(ctx)
	if s.regions == nil || ctx.Err() != nil {
		return refusal
	}
	var failed *witness.Mismatch
	if refusal != nil {
		cause, _, _ := strings.Cut(refusal.Error(), ";") // The rest is advice for its own log.
		failed = &witness.Mismatch{Address: s.hostAndAdminPort(), Cause: access.MaskURLs(cause), AtMillis: time.Now().UnixMilli()}
	}
	if err := witness.NoteStart(ctx, s.regions.arbiter, s.cfg.Region, failed); err != nil {
		s.log.Warn("lockstep region status may not show the result of this start", "err", err)
	}
	return refusal
}

// admitStores returns nil once the witnesses have accepted the stores.
func (s *Server) admitStores(ctx context.Context) error {
	if s.regions == nil {
		return nil
	}
	s.front.say("checking the stores with the arbiter and the other regions")
	guard := s.regions.witness
	guard.Others = otherWitnesses{s.regions.replica, s}
	guard.RefuseMoved = s.cfg.RefuseMovedEtcd
	for {
		var err error
		if guard.Location, err = s.etcdLocation(ctx); err == nil {
			err = guard.Admit(ctx)
		}
		if refusal, ok := errors.AsType[*witness.Refusal](err); ok {
			return s.handleRefusal(ctx, refusal)
		}
		if err == nil || format.MustKeep(err) || errors.Is(err, format.ErrMarker) {
			return err
		}
		s.log.Warn("the stores could not be checked; this coordinator is not ready", "err", err)
		if !delay.Wait(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

func (s *Server) etcdLocation(ctx context.Context) (string, error) {
	if s.cfg.Embedded {
		return witness.LocationOfDirectory(filepath.Join(s.cfg.DataDir, "etcd"))
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return witness.LocationOfCluster(ctx, s.etcd)
}

// handleRefusal returns errStoresChanged when an operator has accepted or reset the stores.
func (s *Server) handleRefusal(ctx context.Context, refusal *witness.Refusal) error {
	code, err := s.regions.witness.Code(ctx)
	if err != nil {
		return errors.Join(refusal, err)
	}
	if s.cfg.RebindStores == code {
		inDoubt, err := backup.AcceptOlder(ctx, s.etcd)
		if err != nil {
			return fmt.Errorf("rebind-stores: %w", err)
		}
		s.log.Warn("accepting outdated stores; unknown gids are refused until lockstep journal accept-loss", "cause", refusal.Cause, "in_doubt", inDoubt)
		return errStoresChanged
	}
	next := "start it on the region's own stores, or run lockstep region recover " + s.cfg.Region
	if refusal.IsMoved() {
		next = "if the original has stopped, run lockstep region confirm-moved " + s.cfg.Region
	}
	s.log.Error(refusal.Error(), "next", next, "only_if_no_region_survives", "--rebind-stores="+code)
	if err := s.refuseWhile(refusal.Error(), func() error { return s.regions.witness.Await(ctx, s.member.ID, s.hostAndAdminPort(), refusal) }); err != nil {
		return err
	}
	return errStoresChanged
}

// keepStores stops the engine at once, without waiting for requests to drain, if the stores are refused.
func (s *Server) keepStores(ctx context.Context, stopEngine func()) error {
	refusal := s.regions.witness.Keep(ctx)
	if refusal == nil {
		return nil
	}
	stopEngine()
	s.log.Error(refusal.Error())
	return fmt.Errorf("%w: %w", ErrStoresRefused, refusal)
}

// takeLastTurn outdates the copies that were made before the engine's last writes.
func (s *Server) takeLastTurn(ctx context.Context) {
	if s.regions == nil || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := s.regions.witness.Renew(ctx); err != nil {
		s.log.Warn("the arbiter lacks the stores' last turn", "err", err)
	} else if err := s.noteStoppedIfLast(ctx); err != nil {
		s.log.Warn("the etcd does not record that its coordinators have stopped", "err", err)
	}
}

// noteStoppedIfLast must follow the engine's end. A coordinator that has lost its lease may still commit while it holds a slot.
func (s *Server) noteStoppedIfLast(ctx context.Context) error {
	held, members, err := etcdstore.Holders(ctx, s.etcd, 0, slot.Count-1)
	delete(held, s.member.ID)
	delete(members, s.member.ID)
	if err != nil || len(held)+len(members) > 0 {
		return err
	}
	return s.regions.witness.NoteStopped(ctx)
}

func (s *Server) serveStores(w http.ResponseWriter, r *http.Request) {
	guard := s.regions.witness
	found, err := guard.HasProbe(r.Context(), r.URL.Query().Get("probe"))
	respondJSON(w, r, witness.Serving{Deployment: s.regions.identity.ID, Region: s.cfg.Region, Cluster: guard.Cluster, HasProbe: found}, err)
}

// otherWitnesses implements witness.Others.
type otherWitnesses struct {
	*replica.Service
	server *Server
}

// Coordinators leaves out those that are down, starting, of an older release or of another region.
func (o otherWitnesses) Coordinators(ctx context.Context, probe string) map[string]witness.Serving {
	s := o.server
	found := map[string]witness.Serving{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, base := range s.regions.addresses()[s.cfg.Region].Admin {
		all.Go(func() {
			var serving witness.Serving
			if err := adminclient.Get(ctx, s.regions.admin, base+witness.Path+"?probe="+url.QueryEscape(probe), adminclient.MaxBytes, &serving); err != nil {
				s.log.Debug("no coordinator serves at an address of this region", "address", base, "err", err)
			} else if serving.Deployment == s.regions.identity.ID && serving.Region == s.cfg.Region {
				mu.Lock()
				defer mu.Unlock()
				found[bare(base)] = serving
			}
		})
	}
	all.Wait()
	return found
}
