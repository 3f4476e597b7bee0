package journal

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps work away from one of several databases while it is down, or is not the journal's own.
// Its timeouts only shorten waits: interrupted work fails, and its outcome counts as unknown.

const (
	openTimeout  = 10 * time.Second
	probeTimeout = 5 * time.Second
	probeEvery   = time.Second
	// reprobeEvery replaces probeEvery while a database is down.
	reprobeEvery = 250 * time.Millisecond
)

// gate is open while a database may be used. A journal's only database is never closed.
type gate struct {
	mu   sync.Mutex
	up   context.Context
	stop context.CancelCauseFunc
}

// state returns a context that ends, with the cause, when the gate closes.
func (g *gate) state() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.up
}

func (g *gate) err() error { return context.Cause(g.state()) }

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.up == nil || g.up.Err() != nil {
		g.up, g.stop = context.WithCancelCause(context.Background())
	}
}

func (g *gate) close(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.up.Err() != nil { // Report the latest cause.
		g.up, g.stop = context.WithCancelCause(context.Background())
	}
	g.stop(cause)
}

func (j *database) title() string {
	first, last := slot.ShardRange(j.index, j.count)
	return fmt.Sprintf("journal database %d (slots %d-%d)", j.index, first, last)
}

func (j *database) markDown(cause error) {
	oneLine := strings.Join(strings.Fields(cause.Error()), " ")
	j.gate.close(engine.ShardError(fmt.Sprintf("%s is unavailable: %s", j.title(), oneLine)))
}

// CheckSlot returns an error while slot n is in one of several databases, and that one is down. It does not block.
func (j *Journal) CheckSlot(n int) error { return j.of(n).gate.err() }

// run runs work unless the database is down, and interrupts it if the database goes down.
func (j *database) run(ctx context.Context, work func(context.Context, *database) error) error {
	if j.count == 1 {
		return work(ctx, j)
	}
	up := j.gate.state()
	if up.Err() != nil {
		return context.Cause(up)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(up, cancel)()
	err := work(ctx, j)
	return cmp.Or(context.Cause(up), err)
}

// use is run for work with a result.
func use[R any](ctx context.Context, db *database, work func(context.Context, *database) (R, error)) (result R, err error) {
	err = db.run(ctx, func(ctx context.Context, db *database) (err error) {
		result, err = work(ctx, db)
		return err
	})
	return result, err
}

// watch probes a database until ctx ends.
func (j *Journal) watch(ctx context.Context, db *database) {
	p := prober{db: db}
	defer p.disconnect()
	for {
		pause := clock.UntilTick(probeEvery)
		if db.gate.err() != nil {
			pause = reprobeEvery
		}
		if !delay.Wait(ctx, pause) {
			return
		}
		id := j.pairedID.Load()
		if id == 0 {
			continue
		}
		switch err := p.probe(ctx, id); {
		case ctx.Err() != nil || j.pairedID.Load() != id: // The result is out of date.
		case err != nil:
			db.markDown(err)
			p.disconnect()
		default:
			db.gate.open()
		}
	}
}

// prober has its own connection, so that a busy pool does not look like an outage.
type prober struct{ db, connection *database }

func (p *prober) probe(ctx context.Context, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	result := make(chan error, 1)
	connection, isNew := p.connection, p.connection == nil
	if isNew {
		connection = &database{index: p.db.index, count: p.db.count, address: p.db.address, where: p.db.where}
		p.connection = connection
		if err := connection.connect(ctx, connection.address); err != nil {
			return err
		}
	}
	go func() { result <- connection.checkMember(ctx, id, isNew) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done(): // Some drivers ignore the deadline during COMMIT.
		return fmt.Errorf("no answer within %v", probeTimeout)
	}
}

// disconnect does not wait, because the connection may hang.
func (p *prober) disconnect() {
	if connection := p.connection; connection != nil {
		p.connection = nil
		go func() {
			if err := connection.Close(); err != nil {
				slog.Debug("a probe's connection to the journal was not closed", "err", err)
			}
		}()
	}
}

// checkMember fails unless the database is the journal's own and accepts writes. It writes to no other database.
func (j *database) checkMember(ctx context.Context, id int64, mayBeOutdated bool) error {
	switch parts, err := j.completeParts(ctx); {
	case err != nil:
		return err
	case parts[partID] != id:
		return fmt.Errorf("%s is empty or belongs to another journal; see docs/scaling.md", j.where)
	case parts[partStage] != stageInUse:
		return fmt.Errorf("%s has not been used since lockstep journal split; check its address, and restart a coordinator", j.where)
	}
	if mayBeOutdated {
		if err := j.migrate(ctx); err != nil {
			return err
		}
		if err := j.probe(ctx); err != nil {
			return err
		}
	}
	return j.CheckWritable(ctx)
}

// CheckWritable commits a small write, and checks that the transaction table can be written.
// Several paired databases do that every second anyway, so it returns their last results.
func (j *Journal) CheckWritable(ctx context.Context) error {
	return j.each(ctx, func(ctx context.Context, db *database) error {
		if j.pairedID.Load() != 0 {
			return nil
		}
		return db.CheckWritable(ctx)
	})
}
