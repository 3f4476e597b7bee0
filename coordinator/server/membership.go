package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/topology"
)

const (
	membershipEvery   = time.Second
	membershipTimeout = 10 * time.Second
)

func (r *regions) addresses() map[string]topology.Region { return r.place.Topology().Regions }

// followMembership applies added and removed regions until ctx ends. It fails if this coordinator's own region is removed.
func (s *Server) followMembership(ctx context.Context) error {
	for reported := ""; ; {
		if !delay.Wait(ctx, clock.UntilTick(membershipEvery)) {
			return nil
		}
		switch err := s.updateMembership(ctx); {
		case errors.Is(err, arbiter.ErrRemoved):
			return err
		case err == nil:
			reported = ""
			tasks.RoundEnded(ctx, nil)
		case ctx.Err() == nil && err.Error() != reported:
			reported = err.Error()
			s.log.Warn("the list of regions could not be updated; retrying", "err", err)
		}
	}
}

func (s *Server) updateMembership(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
	defer cancel()
	r := s.regions
	dep, err := r.arbiter.Deployment(ctx)
	if err != nil {
		return err
	}
	known, current := r.place.Deployment(), r.place.Topology()
	switch {
	case known.Grows(dep.Regions) != nil || len(dep.Removed) < len(known.Removed):
		return fmt.Errorf("the arbiter lists the regions %v, but listed %v before; after restoring it, repeat lockstep region add or remove", dep.Members(), known.Members())
	case dep.WasRemoved(s.cfg.Region):
		return fmt.Errorf("region %s: %w", s.cfg.Region, arbiter.ErrRemoved)
	}
	r.recordFormat.Store(int64(dep.RecordFormat))
	// A newer CLI may have initialized a deployment of older coordinators.
	record.SetFormat(min(dep.RecordFormat, r.replica.CommonRecordFormat()))
	file := withoutRemoved(current, &dep)
	unlisted := s.addAddresses(file, &dep)
	if slices.Equal(dep.Regions, known.Regions) && slices.Equal(dep.Removed, known.Removed) && slices.Equal(file.Names(), current.Names()) {
		return unlisted
	}
	peers, err := s.replicationPeers(&dep, file, r.identity)
	if err != nil {
		return err
	}
	for _, peer := range peers {
		if err := r.replica.SetPeer(ctx, peer); err != nil {
			return err
		}
	}
	r.place.SetRegions(dep, file)
	s.log.Info("the deployment's regions changed", "regions", dep.Members())
	return unlisted
}

// knownFormats implements engine.Formats.
type knownFormats struct{ server *Server }

// CheckOpen reports why global sagas cannot be stored yet. A region that does not answer is not assumed to be older: it would refuse
// such records, and sagas must begin while it is down.
func (f knownFormats) CheckOpen() error {
	r := f.server.regions
	if r == nil {
		return nil
	}
	if common := r.replica.CommonRecordFormat(); common != 0 && common < record.OpenFormat {
		return errors.New("a coordinator runs an older release; upgrade it")
	}
	if max(int(r.recordFormat.Load()), r.place.Deployment().RecordFormat) < record.OpenFormat {
		return errors.New("the deployment uses an older record format; upgrade every coordinator, and then run lockstep region upgrade-format")
	}
	return nil
}

// commonRecordFormat returns the newest record format that all members of a view read, or 0 if that is unknown.
func commonRecordFormat(view *engine.View) int {
	if view == nil || len(view.Members) == 0 {
		return 0
	}
	return slices.MinFunc(view.Members, func(a, b engine.Member) int { return a.RecordFormat - b.RecordFormat }).RecordFormat
}

// addAddresses copies the entries of new regions from the regions file. Any other edit of that file requires a restart.
func (s *Server) addAddresses(file *topology.File, dep *arbiter.Deployment) error {
	var errs []error
	for _, name := range dep.Members() {
		if _, known := file.Regions[name]; known {
			continue
		}
		stored, err := topology.Load(s.cfg.RegionsFile, s.cfg.ArbiterEndpoints...)
		if err != nil {
			return err
		}
		if region, listed := stored.Regions[name]; listed {
			file.Regions[name] = region
		} else {
			errs = append(errs, fmt.Errorf("region %s is not in %s, so nothing is replicated from it; add its addresses", name, s.cfg.RegionsFile))
		}
	}
	return errors.Join(errs...)
}

// withoutRemoved returns a copy of file without the regions that have left.
func withoutRemoved(file *topology.File, dep *arbiter.Deployment) *topology.File {
	out := *file
	out.Regions = maps.Clone(file.Regions)
	maps.DeleteFunc(out.Regions, func(name string, _ topology.Region) bool { return dep.WasRemoved(name) })
	return &out
}

// replicationPeers returns the file's other regions, and every removed region.
func (s *Server) replicationPeers(dep *arbiter.Deployment, file *topology.File, id arbiter.Identity) (peers []replica.Peer, err error) {
	for _, name := range dep.Removed {
		peers = append(peers, replica.Peer{Name: name, Index: dep.Index(name), Removed: true})
	}
	for _, name := range file.Names() {
		if name == s.cfg.Region || dep.WasRemoved(name) {
			continue
		}
		if dep.Index(name) == 0 {
			return nil, fmt.Errorf("regions-file: region %q is not one of the deployment's %v; next: lockstep region add %s --context %s", name, dep.Members(), name, s.cfg.RegionsFile)
		}
		kafka, err := services.Kafka(file, name, id)
		if err != nil {
			return nil, err
		}
		region := file.Regions[name]
		peers = append(peers, replica.Peer{Kafka: kafka.Options, Name: name, Index: dep.Index(name), Brokers: region.Kafka, AdminURLs: region.Admin})
	}
	return peers, nil
}

func (s *Server) serveApplied(w http.ResponseWriter, r *http.Request) {
	read := s.journal.Applied
	if r.URL.Query().Has("journal") {
		read = s.journalEnds
	}
	applied, err := read(r.Context())
	positions := control.Positions{}
	for chain, seq := range applied {
		if positions[chain[0]] == nil {
			positions[chain[0]] = map[int]uint64{}
		}
		positions[chain[0]][chain[1]] = seq
	}
	respondJSON(w, r, positions, err)
}

// allAdoptLive reports whether every coordinator can adopt a live release, which came in the same version as compressed records.
func (s *Server) allAdoptLive() bool {
	return s.regions.replica.CommonRecordFormat() >= record.CompressedFormat
}
