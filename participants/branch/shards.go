package branch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	shardProbeInterval = 500 * time.Millisecond
	shardProbeTimeout  = 3 * time.Second
	shardConnections   = 32
)

// ErrUnavailable means that the database of an account does not answer. The outcome of the call is unknown; repeat it.
var ErrUnavailable = errors.New("a database is unavailable")

// ShardOptions configure a participant that spreads its accounts over several databases by slot. See docs/scaling.md.
type ShardOptions[T any] struct {
	// Databases are at least two URLs, as sqldb.Open takes them. Their number and order are permanent.
	Databases []string
	// Account returns the account that a payload names, or "". A branch must change only that account.
	Account func(payload []byte) string
	// Setup creates the participant's own tables in p.Barrier().DB() and registers the same branches on every p.
	// It runs when a database first answers, which may be after OpenShards has returned, and again after an error.
	// For and At return its result.
	Setup func(ctx context.Context, p *Participant) (T, error)
	// Barrier and Options apply to each database.
	Barrier barrier.Options
	Options Options
	// Connections limits the pool of each database. The default is 32.
	Connections int
}

// Shards is one participant on several databases. Each database has its own barrier, queue and workers.
// It is safe for concurrent use.
type Shards[T any] struct {
	options ShardOptions[T]
	set     string
	shards  []*shard[T]
	// template is one of the participants. It supplies the routes.
	template *Participant
	// clients is shared by the participants.
	clients clientCounts

	stop     context.CancelFunc
	monitors sync.WaitGroup
}

// shard is one database. OpenShards and then its monitor are the only writers.
type shard[T any] struct {
	index   int
	barrier *barrier.Barrier // nil until the database has answered

	mu          sync.Mutex
	participant *Participant // nil until Setup has succeeded
	value       T
	// available ends when a probe fails, and is replaced when one succeeds.
	available context.Context
	fail      context.CancelCauseFunc
}

// OpenShards opens and migrates the databases, and checks them against their recorded assignment.
// The first start requires all of them to be empty and reachable. Later starts require one, and keep retrying the others.
func OpenShards[T any](ctx context.Context, o ShardOptions[T]) (*Shards[T], error) {
	switch n := len(o.Databases); {
	case n < 2 || n > slot.MaxShards:
		return nil, fmt.Errorf("%d databases are listed; list 2 to %d", n, slot.MaxShards)
	case len(slices.Compact(slices.Sorted(slices.Values(o.Databases)))) < n:
		return nil, errors.New("a database is listed twice")
	case o.Account == nil || o.Setup == nil:
		return nil, errors.New("ShardOptions requires Account and Setup")
	}
	o.Options = o.Options.withDefaults()
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &Shards[T]{options: o, stop: stop}
	for i := range o.Databases {
		d := &shard[T]{index: i}
		d.available, d.fail = context.WithCancelCause(context.Background())
		d.fail(s.unavailable(i))
		s.shards = append(s.shards, d)
	}
	unreachable, err := s.bind(ctx)
	for i, d := range s.shards {
		if err != nil || unreachable[i] != nil {
			continue
		}
		if err = s.activate(ctx, d); err != nil {
			err = fmt.Errorf("database %d: %w", i, err)
		}
		s.template = d.participant
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	for _, d := range s.shards {
		s.monitors.Go(func() { s.monitor(background, d) })
	}
	return s, nil
}

// Close waits for the calls in progress and closes the databases.
func (s *Shards[T]) Close() (err error) {
	s.stop()
	s.monitors.Wait()
	for _, d := range s.shards {
		if d.participant != nil {
			d.participant.Close()
		}
		if d.fail(errClosed); d.barrier != nil {
			err = errors.Join(err, d.barrier.DB().Close())
		}
	}
	return err
}

// Count returns the number of databases.
func (s *Shards[T]) Count() int { return len(s.options.Databases) }

// For returns Setup's result for the database of an account, or ErrUnavailable. Open and read accounts through it.
func (s *Shards[T]) For(account string) (T, error) { return s.At(s.indexOf(account)) }

// At is For by the database's number, from 0 to Count-1.
func (s *Shards[T]) At(i int) (value T, err error) {
	d := s.shards[i]
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := context.Cause(d.available); err != nil {
		return value, err
	}
	return d.value, nil
}

func (s *Shards[T]) indexOf(id string) int { return slot.ShardOf(slot.Of(id), s.Count()) }

// state returns a database's participant, which is valid unless the context has ended.
func (d *shard[T]) state() (context.Context, *Participant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.available, d.participant
}

// unavailable omits the cause, which is logged, because it may contain addresses.
func (s *Shards[T]) unavailable(i int) error {
	first, last := slot.ShardRange(i, s.Count())
	return fmt.Errorf("%w: number %d (slots %d-%d); call again later", ErrUnavailable, i, first, last)
}

// read connects if necessary, and returns a database's position. It refuses one that belongs at another position.
func (s *Shards[T]) read(ctx context.Context, d *shard[T]) (found barrier.Shard, err error) {
	ctx, cancel := context.WithTimeout(ctx, shardProbeTimeout)
	defer cancel()
	if d.barrier == nil {
		db, dialect, err := sqldb.Open(ctx, s.options.Databases[d.index])
		if err != nil {
			return found, err
		}
		if dialect.Dialect != barrier.SQLite {
			db.SetMaxOpenConns(cmp.Or(s.options.Connections, shardConnections))
			db.SetMaxIdleConns(cmp.Or(s.options.Connections, shardConnections))
		}
		if d.barrier, err = barrier.New(db, dialect.Dialect, s.options.Barrier); err != nil {
			return found, errors.Join(err, db.Close())
		}
	}
	if found, err = d.barrier.Shard(ctx); err == nil && found.Count != 0 && (found.Index != d.index || found.Count != s.Count()) {
		err = fmt.Errorf("%w: it is listed as number %d of %d, but was created as number %d of %d", barrier.ErrAssignment, d.index, s.Count(), found.Index, found.Count)
		if found.Count == s.Count() {
			err = fmt.Errorf("%w; check that it is not listed twice under different names, and that the list has its original order", err)
		}
	}
	return found, err
}

// activate makes a verified database available.
func (s *Shards[T]) activate(ctx context.Context, d *shard[T]) error {
	p, value := d.participant, d.value
	if p == nil {
		err := d.barrier.MigrateShard(ctx)
		if err != nil {
			return err
		}
		p = New(d.barrier, s.options.Options)
		p.clients = &s.clients
		p.database = d.index
		if value, err = s.options.Setup(ctx, p); err != nil {
			p.Close()
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.participant, d.value = p, value
	d.available, d.fail = context.WithCancelCause(context.Background())
	return nil
}

// monitor probes a database until ctx ends, so that calls for it fail at once and do not delay the batches they arrive in.
func (s *Shards[T]) monitor(ctx context.Context, d *shard[T]) {
	log := s.options.Options.Log.With("database", d.index)
	for reported := ""; ; {
		found, err := s.read(ctx, d)
		if err == nil && found.Set != s.set {
			err = fmt.Errorf("%w: it is empty or belongs to other databases", barrier.ErrAssignment)
		}
		if err == nil && d.available.Err() != nil {
			if err = s.activate(ctx, d); err == nil {
				reported = ""
				log.Info("a database is available again")
			}
		}
		if err != nil && ctx.Err() == nil {
			if d.fail(s.unavailable(d.index)); reported != err.Error() {
				reported = err.Error()
				log.Error("a database is unavailable; calls for its accounts fail", "err", err)
			}
		}
		if !delay.Wait(ctx, shardProbeInterval) {
			return
		}
	}
}
