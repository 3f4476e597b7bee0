package control

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// deployment has the reads of the arbiter and the coordinators that several tasks share. Service describes its fields.
type deployment struct {
	File    *topology.File
	Arbiter *arbiter.Arbiter
	Regions *adminclient.Client
	Timeout time.Duration
	leftOut []string

	rejoining     string
	passesBlocked bool
	pollEvery     time.Duration
}

func (s deployment) within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.Timeout)
}

func (s deployment) conductor(a Actor) *conduct.Conductor {
	return &conduct.Conductor{Arbiter: s.Arbiter, Who: a.Name}
}

func (s deployment) membership(ctx context.Context) (*arbiter.Deployment, *slot.Map, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	var owners *slot.Map
	var reading errgroup.Group
	reading.Go(func() (err error) { owners, err = s.Arbiter.Owners(ctx); return err })
	dep, err := s.Arbiter.Deployment(ctx)
	ownersErr := reading.Wait()
	if err != nil {
		return nil, nil, err
	}
	dep.Removed = append(dep.Removed, s.leftOut...)
	return &dep, owners, ownersErr
}

// await repeats step until it returns "". It reports each new state, and fails if the state stays the same for longer than wait.
func (s deployment) await(ctx context.Context, wait time.Duration, progress func(string), step func(context.Context) (string, error)) error {
	for last, since := "", time.Now(); ; {
		sctx, cancel := s.within(ctx)
		state, err := step(sctx)
		cancel()
		switch {
		case err != nil || state == "":
			return err
		case state != last:
			progress(state)
			last, since = state, time.Now()
		case time.Since(since) > wait:
			return fail(Incomplete, Action{Kind: ShowStatus}, "no progress for %v: %s; fix the cause and repeat the command", wait, state)
		}
		if err := s.pause(ctx); err != nil {
			return err
		}
	}
}

// pause separates two checks of a condition.
func (s deployment) pause(ctx context.Context) error {
	return delay.Sleep(ctx, cmp.Or(s.pollEvery, time.Second))
}

func (s deployment) owners(ctx context.Context) (*slot.Map, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	return s.Arbiter.Owners(ctx)
}

func (s deployment) inFile(field string, regions ...string) error {
	for _, name := range regions {
		if _, ok := s.File.Regions[name]; !ok {
			return invalid(field, "%q is not in the regions file, which has %s", name, strings.Join(s.File.Names(), ", "))
		}
	}
	return nil
}

// Participants lists the registered participants.
func (s deployment) Participants(ctx context.Context) ([]registry.Participant, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	return append([]registry.Participant{}, table.All()...), nil
}

func (s deployment) compactingDatabases(ctx context.Context) ([]registry.Participant, error) {
	all, err := s.databases(ctx)
	return slices.DeleteFunc(all, func(p registry.Participant) bool { return !p.Compacts }), err
}

// region asks all of a region's coordinators, because each knows only its own transactions and partitions. It counts no slots.
func (s deployment) region(ctx context.Context, name string) Region {
	r := mergeStatuses(name, s.Regions.Statuses(ctx, name))
	if r.Status != nil {
		r.Status.Origins = slices.DeleteFunc(r.Status.Origins, func(o replica.OriginStatus) bool { return slices.Contains(s.leftOut, o.Region) })
		r.Status.Paths = slices.DeleteFunc(r.Status.Paths, func(p paths.Path) bool { return slices.Contains(s.leftOut, p.Home) })
	}
	return r
}

// awaitsHandBack reports whether a member of the deployment has yet to hand a slot back, or the slot may lack commits.
func awaitsHandBack(dep *arbiter.Deployment, o slot.Owner) bool {
	return o.MayLackCommits() || o.Lost != 0 && slices.ContainsFunc(dep.Members(), func(name string) bool { return o.LostBy(dep.Index(name)) != 0 })
}

// inProgress describes the operation that holds the lock or has slots in transit. It returns "" if there is none.
func (s deployment) inProgress(ctx context.Context, owners *slot.Map) (string, error) {
	run, err := s.current(ctx)
	if err != nil {
		return "", err
	}
	return progressText(run, owners), nil
}

// current returns the operation that holds the lock, or nil.
func (s deployment) current(ctx context.Context) (*failover.Run, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	run, err := s.conductor(Actor{}).Load(ctx, "")
	if errors.Is(err, conduct.ErrNone) {
		return nil, nil
	}
	return &run, err
}
