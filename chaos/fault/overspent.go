package fault

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/chaos/workload"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

const (
	// atRiskCap is what each account of the lost region may spend at the heir, in minor units.
	atRiskCap = 50_000
	// pastCapTries is how often one unit more is asked for: one payment may be aborted for another reason.
	pastCapTries = 3
)

var errInDoubt = errors.New("the payment is in doubt")

// Overspent is Lost with an operator who accepts an exposure (O3-at-risk). An account spends all that it has in the first region, of
// which nobody hears; after the loss it spends again at the heir, as far as it is let. When the region has returned, what it lacks is
// paid from suspense, as docs/runbooks/divergence.md says. How far it may have gone is for I1 to judge (G7).
type Overspent struct{ off bool }

// Name is the fault's.
func (Overspent) Name() string { return "region-lost-and-overspent" }

// Available wants accounts that the load leaves alone.
func (Overspent) Available(e Env) error {
	if e.Deployment.Reserved == nil {
		return errors.New("the deployment has no reserved accounts")
	}
	return nil
}

func (o Overspent) disabled() Fault { o.off = true; return o }

// Inject has the account emptied behind a dead broker, and loses the region.
func (o Overspent) Inject(ctx context.Context, e Env) (Active, error) {
	a := &overspent{lost: newLost(Lost(o), e), Reserved: e.Deployment.Reserved}
	if o.off {
		return a, nil
	}
	a.atRisk = []string{"--at-risk", "limit", "--cap", strconv.Itoa(atRiskCap)}
	east := a.lost.lost()
	east.Broker.Kill()
	var err error
	if a.unheard, err = a.mustPay(ctx, east, a.Spender, a.Payee, proc.Deposit); err != nil {
		return a, err
	}
	return a, a.lose(ctx)
}

type overspent struct {
	*lost
	*proc.Reserved
	unheard  string // the gid of what emptied the account
	spent    int64  // at the heir
	payments int
}

// Exposure is what the operator has accepted.
func (a *overspent) Exposure() *check.Exposure {
	return &check.Exposure{Accounts: append([]string{a.Spender, a.Payee}, a.lost.lost().Accounts...), Cap: atRiskCap, Suspense: a.Suspense}
}

// Effective wants the heir to have committed a payment of the whole cap, of money that was spent before. Then it asks for more.
func (a *overspent) Effective(ctx context.Context) (Evidence, error) {
	ev, err := a.lost.Effective(ctx)
	if err != nil {
		return ev, err
	}
	if _, err := a.mustPay(ctx, a.heir(), a.Spender, a.Payee, atRiskCap); err != nil {
		return ev, err
	}
	a.spent = atRiskCap
	for range pastCapTries {
		_, paid, err := a.pay(ctx, a.heir(), a.Spender, a.Payee, 1)
		if err != nil && !errors.Is(err, errInDoubt) { // a refused payment stays in doubt until the region returns
			return ev, err
		}
		if paid {
			a.spent++
		}
	}
	ev.What += fmt.Sprintf("; %s had spent its whole balance, tried to spend %d more at the failover target, and was allowed %d", a.Spender, atRiskCap+pastCapTries, a.spent)
	ev.Counts["spent_twice"] = a.spent
	return ev, nil
}

// Recover has the unheard payment taken over before suspense pays, so that its posting meets an account that lacks the money.
func (a *overspent) Recover(ctx context.Context) error {
	if a.spent == 0 {
		return a.lost.Recover(ctx)
	}
	if err := a.gone.Recover(ctx); err != nil {
		return err
	}
	if _, err := until(ctx, a.e.wait(60*time.Second), func() (Evidence, bool, error) {
		if a.heir().Tap.Count(func(c *tap.Call) bool { return c.Gid == a.unheard && c.Branch == "pay" && c.Status != 0 }) > 0 {
			return Evidence{}, true, nil
		}
		return Evidence{What: a.unheard + " is not taken over"}, false, a.settle(ctx) // which fails for a posting that waits
	}); err != nil {
		return err
	}
	if _, err := a.mustPay(ctx, a.heir(), a.Suspense, a.Spender, a.spent); err != nil {
		return err
	}
	if err := a.lost.Recover(ctx); err != nil {
		return err
	}
	// The account's slot was sealed before its first event. Paid or not, this is the first that the other region must get of it.
	_, _, err := a.pay(ctx, a.lost.lost(), a.Spender, a.Payee, 1)
	return err
}

// mustPay makes new payments while they are aborted: just after a failover tries are put off. One whose end is not known is never
// followed by another.
func (a *overspent) mustPay(ctx context.Context, r *proc.Region, from, to string, minor int64) (gid string, err error) {
	var unknown error
	_, err = until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		var paid bool
		gid, paid, unknown = a.pay(ctx, r, from, to, minor)
		return Evidence{What: fmt.Sprintf("%s does not let %s pay %d", r.Name, from, minor)}, paid || unknown != nil, nil
	})
	return gid, errors.Join(err, unknown)
}

// pay asks a region for one payment until it is told the decision, and writes that into the history.
func (a *overspent) pay(ctx context.Context, r *proc.Region, from, to string, minor int64) (gid string, paid bool, err error) {
	c, err := client.Dial(r.GRPC[0])
	if err != nil {
		return "", false, err
	}
	defer c.Close()
	a.payments++
	gid = fmt.Sprintf("{%s}at-risk-%d", from, a.payments)
	tx := client.Tx{Gid: gid, Branches: workload.Branches(a.e.Deployment, from, to, minor), Options: client.Options{RetryInterval: 100 * time.Millisecond}}
	op := a.e.Log.Begin(history.Op{Client: a.e.Log.Client(), Kind: history.Execute, Gid: gid, Region: r.Name, From: from, To: to, Amount: minor})
	var st client.State
	var doubt error
	_, err = until(ctx, a.e.wait(20*time.Second), func() (_ Evidence, _ bool, err error) {
		cctx, cancel := context.WithTimeout(ctx, a.e.wait(workload.AnswerLimit))
		defer cancel()
		st, err = c.Execute(cctx, tx, client.Settled)
		if client.Retryable(err) && strings.Contains(err.Error(), "it is in doubt") {
			doubt = fmt.Errorf("%w: %w", errInDoubt, err)
			return Evidence{}, true, nil
		}
		return Evidence{What: gid + " is not decided"}, err == nil && (st.Committed() || st.Aborted()), err
	})
	if err = errors.Join(err, doubt); err != nil {
		a.e.Log.End(op, history.Unknown, history.None, err)
		return gid, false, err
	}
	outcome, value, err := workload.Told(st, nil)
	a.e.Log.End(op, outcome, value, err)
	return gid, st.Committed(), nil
}
