package schedules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/truth"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file checks that status does not stay green while clients fail, and that no command reports success while money is wrong.

const successIsTrue = "no command reports success while money is wrong"

// countWatched counts an attempt for the status watcher.
func (p *player) countWatched(failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.watched.Sent++; failed {
		p.watched.Failed++
	}
}

// watchStatus runs load with a status watcher. A violation of the watcher comes before the load's error, which it may explain.
func (p *player) watchStatus(ctx context.Context, load func() error) (summary string, _ error) {
	p.status = truth.Watch(ctx, p.d, func() truth.Counts {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.watched
	}, p.standingNames()...)
	err := load()
	summary, violation := p.status.Stop()
	if violation != nil && !errors.Is(err, violation) {
		err = errors.Join(&Violation{truth.Promise, violation}, err)
	}
	return summary, err
}

// awaitNamed lets a fault last until status names it, unless it fails fewer than a tenth of the requests.
func (p *player) awaitNamed(ctx context.Context) error {
	problem, violation := p.status.Settle(ctx)
	if violation != nil {
		return &Violation{truth.Promise, violation}
	}
	if problem != "" {
		p.effect("status said: %.120s", problem)
		return p.requireHeadline(ctx)
	}
	return context.Cause(ctx)
}

// requireRecovered checks a buyer in every region, directly after region recover has succeeded. The load must not use that buyer.
// It repeats a read that fails, but does not wait for a balance to become right.
func (p *player) requireRecovered(ctx context.Context, buyer string, want int64) error {
	for i := range p.shops {
		all := map[string]int64{}
		if err := p.await(ctx, "the balances can be read", func() error { return p.addShopBalances(ctx, i, all) }); err != nil {
			return err
		}
		if have, ok := all["buyer "+buyer]; !ok || have != want {
			return &Violation{successIsTrue, fmt.Errorf("lockstep region recover has succeeded, but %s has %d in %s, want %d", buyer, have, regionNames[i], want)}
		}
	}
	return nil
}

// falseSuccess returns a violation if the balances are wrong directly after drift verify has succeeded. Every request must have its outcome.
// It returns nil if a step fails, because no success was reported then. Its caller repeats it while the money is wrong.
func (p *player) falseSuccess(ctx context.Context) *Violation {
	e := p.evidence()
	err := p.finished(ctx)
	if err == nil {
		err = p.verifyDrift(ctx)
	}
	for i := 0; err == nil && i < len(p.shops); i++ {
		e.Balances[regionNames[i]] = map[string]int64{}
		err = p.addShopBalances(ctx, i, e.Balances[regionNames[i]])
	}
	if wrong := wrongBalances(e, p.orders); err == nil && len(wrong) > 0 {
		return &Violation{successIsTrue, fmt.Errorf("lockstep drift verify has succeeded, but %s", wrong[0])}
	}
	return nil
}

// wrongBalances compares what is final once all transactions have finished. The service's background jobs may still
// change the books, the messages, and the accounts of top-ups and card sales.
func wrongBalances(e check.Retries, orders []*order) []string {
	pending := map[string]bool{}
	for _, o := range orders {
		for account := range o.Effects {
			pending[account] = pending[account] || o.name == topUp.name || o.name == cardSale.name
		}
	}
	final := check.Retries{Opening: map[string]int64{}, Balances: e.Balances}
	for account, opening := range e.Opening {
		if kind, _, _ := strings.Cut(account, " "); slices.Contains([]string{"buyer", "merchant", "article"}, kind) && !pending[account] {
			final.Opening[account] = opening
		}
	}
	for _, request := range e.Requests {
		request.Effects = maps.Clone(request.Effects)
		maps.DeleteFunc(request.Effects, func(account string, _ int64) bool {
			_, compared := final.Opening[account]
			return !compared
		})
		final.Requests = append(final.Requests, request)
	}
	return final.Check().Violations
}

// failAccount makes every try of the buyers of one home fail. No check of a component can see that.
func (p *player) failAccount(ctx context.Context, f Fault, region *proc.Region) error {
	run := func(statement string) error { return bench.Query(ctx, region.DB, statement, nil, nil) }
	before := p.counted(Unanswered)
	if err := errors.Join(
		run("CREATE OR REPLACE FUNCTION chaos_fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''injected fault''; END'"),
		run("CREATE TRIGGER chaos_fail BEFORE INSERT ON lockstep_entry FOR EACH ROW WHEN (new.state = 'pending' AND new.account LIKE 'buyer:%') EXECUTE FUNCTION chaos_fail()"),
	); err != nil {
		return err
	}
	return p.hold(ctx, f, "requests without an outcome", p.unansweredSince(before),
		func() error { return run("DROP TRIGGER chaos_fail ON lockstep_entry") })
}
