// Package unfinished posts the confirmed branches of a commit to this region's replicas, while another call keeps it from finishing.
// Without it, an outside service that does not take a message would delay the replicas and every rejoin.
//
// It only sends earlier what the finish sends anyway, and a participant posts each branch once, so it stores no position.
// It covers only commits that the arbiter has stored, because no failover can undo those. It posts a branch only after the home
// has confirmed it, because until then an operator may void it. It asks the owner again before each attempt for the same reason.
package unfinished

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// patience is longer than an ordinary finish takes to reach a journal. It is also the pause between two rounds.
	patience = 2 * time.Second
	// A round posts commitsAtOnce commits at a time, and starts no more after roundLimit.
	roundLimit    = 2 * time.Second
	commitsAtOnce = 16
	askTimeout    = 2 * time.Second
	// maxRetryPause bounds the pause of a commit that still has a branch to post.
	maxRetryPause = 30 * time.Second
	// repostAfter is when a posted commit is sent again, because a database may have been restored without it.
	repostAfter = 2 * time.Minute
)

// Journal is the region's journal.
type Journal interface {
	DecidedBefore(ctx context.Context, slots []int, before int64) ([]txn.Gid, error)
	Get(ctx context.Context, gid txn.Gid) (*record.Tx, error)
}

// Poster posts unfinished commits. Only one goroutine may use it.
type Poster struct {
	Journal Journal
	// Owners returns nil until the slots' owners and the participants are known.
	Owners func() *slot.Map
	// Applies reports whether this process applies a region's chain of a slot.
	Applies func(origin, n int) bool
	// Do is engine.Runner.Do, and Confirmed is applier.Applier.Confirmed.
	Do        func(context.Context, engine.Request) (engine.Reply, error)
	Confirmed func(decided *record.Tx, progress *txn.State, n int) (calls []*engine.Call, isComplete bool)
	Invoker   engine.Invoker
	Log       *slog.Logger

	followed map[txn.Gid]*followed
}

// followed is a decision that the journal has without its finish.
type followed struct {
	gid        txn.Gid
	since, due time.Time
	isPosted   bool
}

// Run posts until ctx ends.
func (p *Poster) Run(ctx context.Context) {
	var warned time.Time
	for ctx.Err() == nil {
		err := p.round(ctx, time.Now())
		tasks.RoundEnded(ctx, err)
		if err != nil && ctx.Err() == nil && time.Since(warned) > time.Minute {
			warned = time.Now()
			p.Log.Warn("could not post an unfinished commit to the replicas; retrying", "err", err)
		}
		delay.Wait(ctx, patience)
	}
}

// round posts the commits that are due. It returns the first failure, which has not stopped the others.
func (p *Poster) round(ctx context.Context, now time.Time) error {
	due, listErr := p.listDue(ctx, now)
	var posts errgroup.Group
	posts.SetLimit(commitsAtOnce)
	began := time.Now()
	for _, f := range due {
		if time.Since(began) > roundLimit {
			break
		}
		posts.Go(func() error {
			isComplete, err := p.post(ctx, f.gid)
			f.due = now.Add(min(now.Sub(f.since)/4, maxRetryPause))
			if f.isPosted = isComplete; isComplete {
				f.due = now.Add(repostAfter + rand.N(repostAfter))
			}
			if err != nil {
				return fmt.Errorf("transaction %q: %w", string(f.gid), err)
			}
			return nil
		})
	}
	return errors.Join(listErr, posts.Wait())
}

// listDue returns the decisions whose turn it is, in the order of their urgency. One that is new waits a round, because its finish may only lag.
func (p *Poster) listDue(ctx context.Context, now time.Time) (due []*followed, _ error) {
	gids, err := p.Journal.DecidedBefore(ctx, p.slots(), now.Add(-patience).UnixMilli())
	listed := make(map[txn.Gid]*followed, len(gids))
	for _, gid := range gids {
		f := p.followed[gid]
		if f == nil {
			f = &followed{gid: gid, since: now, due: now}
		} else if !f.due.After(now) {
			due = append(due, f)
		}
		listed[gid] = f
	}
	for gid, f := range p.followed {
		if isUnread := slot.ErrorFor(err, slot.Of(string(gid))) != nil; isUnread {
			listed[gid] = f
		}
	}
	p.followed = listed
	slices.SortFunc(due, byUrgency)
	return due, err
}

// byUrgency puts reposts last, so that a large backlog does not delay new commits.
func byUrgency(a, b *followed) int {
	switch {
	case a.isPosted == b.isPosted:
		return a.due.Compare(b.due)
	case a.isPosted:
		return 1
	}
	return -1
}

// slots returns this process's share of the slots that survive a region.
func (p *Poster) slots() (mine []int) {
	owners := p.Owners()
	if owners == nil {
		return nil
	}
	for n, owner := range owners {
		if owner.Strict && p.Applies(owner.Epoch.Region(), n) {
			mine = append(mine, n)
		}
	}
	return mine
}

// post reports whether the replicas have every branch of a decision that they will get.
func (p *Poster) post(ctx context.Context, gid txn.Gid) (isComplete bool, _ error) {
	decided, err := p.Journal.Get(ctx, gid)
	if err != nil || decided == nil {
		return false, err
	}
	s, n := &decided.State, slot.Of(string(gid))
	if isCovered := s.Mode == txn.ModeTCC && s.Phase == txn.PhaseCommitting && s.Opt.Durability == txn.Global; !isCovered {
		return true, nil
	}
	if _, hasNoReplica := p.Confirmed(decided, &txn.State{}, n); hasNoReplica {
		return true, nil
	}
	askCtx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	reply, err := p.Do(askCtx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	if err != nil {
		return false, fmt.Errorf("ask its owner: %w", err)
	}
	calls, isComplete := p.Confirmed(decided, &reply.State, n)
	err = p.send(ctx, calls)
	return isComplete && err == nil, err
}

func (p *Poster) send(ctx context.Context, calls []*engine.Call) (failures error) {
	results := make(chan engine.CallResult, len(calls))
	for _, call := range calls {
		p.Invoker.Start(call, func(result engine.CallResult) { results <- result })
	}
	for range calls {
		select {
		case result := <-results:
			if result.Outcome != txn.Done {
				failures = errors.Join(failures, fmt.Errorf("post branch %q: %s", string(result.Call.Branch), txn.Clip(result.Text)))
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return failures
}
