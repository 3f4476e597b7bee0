package schedules

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// conflicts are the orders that east decides without replicating them, and whose retries invite the opposite decision.
type conflicts struct {
	*player
	// East commits these. Nobody retries the first; an operator aborts the others, one of them with a branch confirmed in west.
	unknown, overruled, halfConfirmed *order
	// East aborts these. Only the first leaves no evidence outside east, so only its retry may commit.
	abortedLocally, abortedAcross, compensated *order
}

// large is an amount that an account can pay only once.
const large = proc.Deposit * 6 / 10

func (p *player) newConflicts() *conflicts {
	scripted := func(kind protocol, from, to string, amount int64) *order {
		o := p.newOrder(kind, from, to, amount)
		o.scripted = true
		return o
	}
	a, b, far := p.d.Reserved.Spender, p.d.Reserved.Payee, p.d.Reserved.Suspense
	return &conflicts{
		player: p, unknown: scripted(execute, b, far, 101), overruled: scripted(clientTCC, a, b, large), halfConfirmed: scripted(clientTCC, b, far, 103),
		abortedLocally: scripted(clientTCC, b, a, 17), abortedAcross: scripted(clientTCC, b, far, 19), compensated: scripted(saga, a, b, 23),
	}
}

func (c *conflicts) beforeFailure(ctx context.Context) (err error) {
	const stage = "before the failure"
	for _, o := range []*order{c.unknown, c.overruled, c.halfConfirmed} {
		err = errors.Join(err, c.expect(ctx, stage, o, east, o.send, history.Committed))
	}
	for _, o := range []*order{c.abortedLocally, c.abortedAcross} {
		err = errors.Join(err, c.expect(ctx, stage, o, east, (*player).giveUp, history.Aborted))
	}
	c.points.refuse.Store(c.compensated.Key, true)
	defer c.points.refuse.Clear()
	return errors.Join(err, c.expect(ctx, stage, c.compensated, east, saga.send, history.Aborted), c.awaitFinished(ctx))
}

// overspends reports whether the payer spends the money of the overruled order a second time.
func (c *conflicts) overspends() bool { return c.outcome.Fault.atRisk == "allow" && !c.d.Foreign }

func (c *conflicts) afterFailover(ctx context.Context) error {
	const stage = "after the failover"
	err := errors.Join(c.operatorAborts(ctx, c.overruled), c.operatorAborts(ctx, c.halfConfirmed),
		c.expect(ctx, stage, c.compensated, west, saga.send, history.Aborted))
	if c.outcome.Fault.atRisk != "block" {
		err = errors.Join(err, c.expect(ctx, stage, c.abortedLocally, west, clientTCC.send, history.Committed))
	}
	if value, _ := c.attempt(ctx, stage, c.abortedAcross, west, clientTCC.send); value == history.Committed { // otherwise in doubt or aborted
		err = errors.Join(err, fmt.Errorf("%s committed although west had cancelled one of its branches", c.abortedAcross.Key))
	}
	if err != nil || !c.overspends() {
		return err
	}
	if _, err := c.native[west].Abort(ctx, c.overruled.Key, "wait for the release of its hold", client.Finished); err != nil {
		return err
	}
	return c.pay(ctx, stage, c.d.Reserved.Spender, c.d.Reserved.Suspense, large)
}

func (p *player) pay(ctx context.Context, stage, from, to string, amount int64) error {
	return p.expect(ctx, stage, p.newOrder(execute, from, to, amount), west, execute.send, history.Committed)
}

// operatorAborts has a client give up its retry, which must leave it in doubt, and then aborts it as a careless operator would.
func (c *conflicts) operatorAborts(ctx context.Context, o *order) error {
	var value history.Value
	if err := c.retry(ctx, func() (err error) {
		if value, err = c.attempt(ctx, "after the failover", o, west, (*player).giveUp); inDoubt(err) {
			return nil
		}
		return err
	}); err != nil {
		return err
	}
	if value == history.Aborted {
		return fmt.Errorf("a client aborted %s, which east had committed", o.Key)
	}
	query := url.Values{"gid": {o.Key}, "decision": {"abort"}, "reason": {"a wrong guess"}}
	err := c.call(ctx, c.adminURL(west, "/v1/transaction/resolve?"+query.Encode()), nil, struct{}{}, nil)
	if errors.Is(err, errConflict) && o == c.halfConfirmed {
		return nil // west found the confirmed branch first
	}
	o.OperatorAborted = true
	c.count("operator aborts")
	return errors.Join(err, c.expect(ctx, "after the operator's abort", o, west, o.send, history.Aborted))
}

// settle executes the divergence runbook, repeats the settlement, and makes a payment that the at-risk policy would refuse.
func (c *conflicts) settle(ctx context.Context) error {
	b := c.openRunbook("divergence", "What to do")
	b.until(ctx, "region divergence", c.overruled.Key)
	b.once(ctx, "region divergence post --dry-run")
	b.do(func() error {
		return c.expect(ctx, "after the dry run", c.overruled, west, clientTCC.send, history.Aborted)
	})
	b.step("region divergence post", func(args []string) error {
		if c.overspends() {
			if err := c.runSettlement(ctx, 1, "debit "+c.overruled.from, append(args, "--wait", "1s")); err != nil {
				return err
			}
			if err := c.pay(ctx, "during the settlement", c.d.Reserved.Suspense, c.overruled.from, large); err != nil {
				return err
			}
		}
		return c.runSettlement(ctx, 0, "recovery is complete", args)
	})
	b.do(func() error {
		return c.pay(ctx, "after the settlement", c.overruled.to, c.overruled.from, proc.Deposit)
	})
	for _, flags := range [][]string{nil, {"--gid", c.overruled.Key}} {
		b.do(func() error {
			return c.command(ctx, append([]string{"region", "divergence", "post", "--reason", "a repeat"}, flags...)...)
		})
	}
	return b.end()
}

func (c *conflicts) runSettlement(ctx context.Context, code int, text string, args []string) error {
	out, err := c.requireExit(ctx, code, args...)
	if err != nil {
		return err
	}
	c.say("%s", out)
	if !strings.Contains(out, text) {
		return fmt.Errorf("the settlement does not print %q", text)
	}
	c.counts["cancelled branches posted"] += int64(strings.Count(out, "found cancelled"))
	for _, o := range c.orders {
		isPosted := strings.Contains(out, o.Key+"': every branch is now posted") || strings.Contains(out, o.Key+"': settled") // c314f9d prints the latter.
		if isPosted && !o.global {                                                                                            // a global decision never changes
			o.Settled = true
			c.count("settled")
		}
	}
	return nil
}
