package branch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var (
	errShardCheckBack = errors.New("a participant with several databases cannot answer the check-back of a message")
	errShardRoute     = errors.New("the caller does not know this participant's databases; upgrade the coordinators and the CLI, then run lockstep participant set")
)

// Handler serves the branches and batches as a Participant does. It serves each database's RegionPaths under
// /lockstep/databases/NUMBER-of-COUNT, where coordinators expect them.
func (s *Shards[T]) Handler() http.Handler {
	// Callers treat 404 as a missing capability, so a request that assumes another assignment gets 500.
	misrouted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.template.answer(w, r.URL.Path, nil, errShardRoute) })
	branches, mux := handlerOf(s), http.NewServeMux()
	mux.Handle("/", branches)
	mux.Handle("/query-prepared", handler(s.log(), func(ctx context.Context, call *barrier.Call, _ []byte) error { return s.checkBack(ctx, call) }))
	mux.Handle(slot.DatabasesPath, misrouted)
	for _, path := range RegionPaths {
		mux.Handle(path, misrouted)
	}
	mux.HandleFunc("GET "+protocol.Probe, s.serveProbe)
	s.template.mountEffects(mux)
	if _, canRead := s.template.movable.(homeReader); canRead {
		mux.Handle(readRoute, s.Reads(s.template.serveReads(s.participantOf)))
	}
	for i, d := range s.shards {
		base := slot.DatabasePath(i, s.Count())
		mux.Handle(base+"/", http.StripPrefix(base, d.handler(s.template, branches)))
	}
	return mux
}

func (s *Shards[T]) participantOf(account string) (*Participant, error) {
	available, p := s.shards[slot.ShardOf(slot.Of(account), s.Count())].state()
	return p, context.Cause(available)
}

// GRPCServer is a Participant's.
func (s *Shards[T]) GRPCServer(opts ...grpc.ServerOption) *grpc.Server { return grpcServer(s, opts) }

// serveProbe fails while any database is unavailable, so that no handover starts.
func (s *Shards[T]) serveProbe(w http.ResponseWriter, _ *http.Request) {
	var err error
	for i := range s.shards {
		_, unavailable := s.At(i)
		err = cmp.Or(err, unavailable)
	}
	probe := s.template.probe()
	probe.Databases = s.Count()
	s.template.answer(w, "probe", probe, err)
}

// handler serves a database's RegionPaths. Branch calls go to branches, so that their payload alone chooses the database.
func (d *shard[T]) handler(template *Participant, branches http.Handler) http.Handler {
	region := sync.OnceValue(func() http.Handler {
		_, p := d.state()
		return p.RegionHandler()
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch available, _ := d.state(); {
		case !slices.Contains(RegionPaths, r.URL.Path):
			branches.ServeHTTP(w, r)
		case available.Err() != nil:
			template.answer(w, r.URL.Path, nil, context.Cause(available))
		default:
			region().ServeHTTP(w, r)
		}
	})
}

func (s *Shards[T]) branchAt(address string) (operation, bool) {
	return s.template.branchAt(withoutDatabase(address))
}

func (s *Shards[T]) addresses() map[string]operation                { return s.template.addresses() }
func (s *Shards[T]) checkBack(context.Context, *barrier.Call) error { return errShardCheckBack }
func (s *Shards[T]) log() *slog.Logger                              { return s.options.Options.Log }

// hand passes each job to the database of its account. All calls of a branch have the same payload, so they meet the same
// barrier. A payload without an account goes to the database of its gid.
func (s *Shards[T]) hand(jobs []*job) {
	groups := map[int][]*job{}
	for _, j := range jobs {
		i := s.indexOf(cmp.Or(s.options.Account(j.payload), j.call.Gid))
		groups[i] = append(groups[i], j)
	}
	for i, group := range groups {
		available, p := s.shards[i].state()
		var ready []*job
		for _, j := range group {
			if err := prepare(available, p, j); err != nil {
				j.done(err)
			} else {
				ready = append(ready, j)
			}
		}
		if len(ready) > 0 {
			go p.hand(ready) // It may read its database, which must not delay the others.
		}
	}
}

// prepare binds a job to a database. If that fails meanwhile, the job is answered as unknown without waiting for it.
func prepare(available context.Context, p *Participant, j *job) error {
	if err := context.Cause(available); err != nil {
		return err
	}
	op, ok := p.branchAt(j.op.path)
	if !ok {
		return fmt.Errorf("ShardOptions.Setup did not register %s in every database", j.op.path)
	}
	call, done := *j.call, j.done // The caller may read its call after an early answer.
	stop := context.AfterFunc(available, func() { done(context.Cause(available)) })
	j.op, j.call, j.done = op, &call, func(err error) {
		if stop() {
			done(err)
		}
	}
	return nil
}
