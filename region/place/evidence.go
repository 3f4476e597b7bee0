package place

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// inspectAtOnce is the most branches that share one timeout.
const inspectAtOnce = 500

const compareAtOnce = 8

// ProveCommits commits each transaction with a withheld abort if a surviving participant has confirmed one of its branches.
// FindDoubts misses these, because they have no open try. It runs until ctx ends.
func (p *Place) ProveCommits(ctx context.Context, runner *engine.Runner) {
	inspected := map[protocol.BranchKey]bool{}
	p.watchWithheld(ctx, func() error { return p.proveCommits(ctx, runner, inspected) })
}

// MarkAltered marks each withheld abort whose gid was committed with another request. It runs until ctx ends.
func (p *Place) MarkAltered(ctx context.Context, runner *engine.Runner, isAltered func(context.Context, *txn.State) (bool, error)) {
	compared := map[txn.Gid]bool{}
	p.watchWithheld(ctx, func() error { return markAltered(ctx, runner, isAltered, compared) })
}

func (p *Place) watchWithheld(ctx context.Context, check func() error) {
	for {
		if !delay.Wait(ctx, clock.UntilTick(time.Second)) {
			return
		}
		err := check()
		p.roundEnded(ctx, err)
		if err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("could not check all transactions in doubt for confirmed branches; retrying", "err", err)
		}
	}
}

// markAltered compares each withheld abort once. An inspection of its own branches misses an original that has other ids.
func markAltered(ctx context.Context, runner *engine.Runner, isAltered func(context.Context, *txn.State) (bool, error), compared map[txn.Gid]bool) error {
	withheld, err := runner.Withheld(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(compared, func(gid txn.Gid, _ bool) bool { _, isWithheld := withheld[gid]; return !isWithheld })
	maps.DeleteFunc(withheld, func(gid txn.Gid, _ []txn.Branch) bool { return compared[gid] })
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(compareAtOnce)
	for gid, branches := range withheld {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			differs, err := isAltered(ctx, &txn.State{Gid: gid, Mode: txn.ModeTCC, Branches: branches})
			if differs {
				err = runner.NoteAltered(ctx, gid)
			}
			mu.Lock()
			defer mu.Unlock()
			compared[gid] = err == nil
			return err
		})
	}
	return group.Wait()
}

// proveCommits inspects each branch once: the failed region is fenced and confirms nothing more.
func (p *Place) proveCommits(ctx context.Context, runner *engine.Runner, inspected map[protocol.BranchKey]bool) error {
	withheld, err := runner.Withheld(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(inspected, func(k protocol.BranchKey, _ bool) bool { return withheld[txn.Gid(k.Gid)] == nil })
	byEndpoint := map[string][]protocol.BranchKey{}
	for gid, branches := range withheld {
		for i := range branches {
			k := protocol.BranchKey{Gid: string(gid), Branch: string(branches[i].ID)}
			if inspected[k] {
				continue
			}
			if endpoint := p.witness(gid, &branches[i]); isHTTP(endpoint) {
				byEndpoint[endpoint] = append(byEndpoint[endpoint], k)
			}
		}
	}
	var errs []error
	for endpoint, all := range byEndpoint {
		for keys := range slices.Chunk(all, inspectAtOnce) {
			if err := p.commitConfirmed(ctx, runner, endpoint, keys); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", endpoint, err))
				break
			}
			for _, k := range keys {
				inspected[k] = true
			}
		}
	}
	return errors.Join(errs...)
}

// witness returns the surviving endpoint that has a branch's barrier rows, or "" if none can be asked.
func (p *Place) witness(gid txn.Gid, b *txn.Branch) string {
	table, owners := p.registry.Table(), p.owners.Load()
	if table == nil || owners == nil || b.Message {
		return ""
	}
	t, err := p.route(table, &engine.Call{Op: txn.OpTry, URL: b.Confirm, Account: b.Account, Payload: b.Payload, Slot: slot.Of(string(gid))}, owners)
	if err != nil || t.Participant == nil || t.Participant.Can == nil || !t.Participant.Can.Tries {
		return "" // the branch's own calls report routing errors
	}
	return t.Participant.DatabaseOf(t.Slot).Endpoints[t.Region]
}

func (p *Place) commitConfirmed(ctx context.Context, runner *engine.Runner, endpoint string, keys []protocol.BranchKey) error {
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	branches, err := protocol.Client{HTTP: p.cfg.HTTP, Endpoint: endpoint}.Inspect(ctx, keys)
	if err != nil {
		return err
	}
	for i, b := range branches {
		if !b.Confirmed() {
			continue
		}
		if err := p.take(ctx, txn.Gid(keys[i].Gid), txn.Resolve{Commit: true, Reason: "a surviving participant has confirmed a branch"}, runner.Do); err != nil {
			return err
		}
	}
	return nil
}
