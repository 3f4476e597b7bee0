package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// inspectAtOnce is below the number of branches that a participant accepts in one request.
const inspectAtOnce = 500

// branchKey names a branch in a request to /lockstep/inspect.
type branchKey struct {
	Gid    txn.Gid      `json:"gid"`
	Branch txn.BranchID `json:"branch"`
}

// ProveCommits commits each transaction with a withheld abort if a surviving participant has confirmed one of its branches.
// FindDoubts misses these, because they have no open try. It runs until ctx ends.
func (p *Place) ProveCommits(ctx context.Context, runner *engine.Runner) {
	inspected := map[branchKey]bool{}
	for {
		select {
		case <-time.After(clock.UntilTick(time.Second)):
		case <-ctx.Done():
			return
		}
		if err := p.proveCommits(ctx, runner, inspected); err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("could not check all transactions in doubt for confirmed branches; retrying", "err", err)
		}
	}
}

// proveCommits inspects each branch once: the failed region is fenced and confirms nothing more.
func (p *Place) proveCommits(ctx context.Context, runner *engine.Runner, inspected map[branchKey]bool) error {
	withheld, err := runner.Withheld(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(inspected, func(k branchKey, _ bool) bool { return withheld[k.Gid] == nil })
	byEndpoint := map[string][]branchKey{}
	for gid, branches := range withheld {
		for i := range branches {
			k := branchKey{gid, branches[i].ID}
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

func (p *Place) commitConfirmed(ctx context.Context, runner *engine.Runner, endpoint string, keys []branchKey) error {
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	raw, err := p.post(ctx, endpoint, "/lockstep/inspect", keys)
	if err != nil {
		return err
	}
	var branches []struct {
		branchKey
		Ops map[string]string `json:"ops"`
	}
	if err := json.Unmarshal(raw, &branches); err != nil {
		return err
	}
	for _, b := range branches {
		if b.Ops["confirm"] != "confirm" || !slices.Contains(keys, b.branchKey) {
			continue
		}
		if err := p.take(ctx, b.Gid, txn.Resolve{Commit: true, Reason: "a surviving participant has confirmed a branch"}, runner.Do); err != nil {
			return err
		}
	}
	return nil
}
