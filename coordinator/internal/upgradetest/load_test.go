//go:build servers

package upgradetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

const (
	loadAccounts = 8
	loadDeposit  = 1_000_000
)

func loadAccount(i int) string { return fmt.Sprint("account", i) }

// load pays between accounts of both regions, and records the balances that its acknowledged payments imply.
type load struct {
	mu        sync.Mutex
	balances  map[string]int
	committed map[string]int // by the coordinator's address
	gids      []string
	errs      []error
}

// pay makes payments through one coordinator until stop ends. It repeats each request until the answer is definite.
func (l *load) pay(ctx, stop context.Context, conn *client.Client, via string, worker int) error {
	for n := 0; stop.Err() == nil; n++ {
		first, amount := rand.IntN(loadAccounts), 1+rand.IntN(9)
		from, to := loadAccount(first), loadAccount((first+1+rand.IntN(loadAccounts-1))%loadAccounts)
		tx := client.Tx{Gid: fmt.Sprintf("{%s}%d-%d", from, worker, n), Options: client.Options{Timeout: hangLimit}, Branches: []client.Branch{
			branch("pay", "lockstep://wallet/wallet/pay", from, amount), branch("receive", "lockstep://wallet/wallet/receive", to, amount),
		}}
		if n%4 == 0 {
			tx.Options.Durability = client.Global
		}
		state, err := conn.Execute(ctx, tx, client.Decided)
		for client.Retryable(err) && ctx.Err() == nil {
			time.Sleep(20 * time.Millisecond)
			state, err = conn.Execute(ctx, tx, client.Decided)
		}
		if err != nil || !state.Committed() {
			return errors.Join(fmt.Errorf("%s did not commit: %v", tx.Gid, state), err)
		}
		l.mu.Lock()
		l.balances[from] -= amount
		l.balances[to] += amount
		l.committed[via]++
		l.gids = append(l.gids, tx.Gid)
		l.mu.Unlock()
	}
	return nil
}

// awaitProgress waits until each region has acknowledged more payments.
func (l *load) awaitProgress(t *testing.T, d deployment) {
	t.Helper()
	l.mu.Lock()
	before := maps.Clone(l.committed)
	l.mu.Unlock()
	eventually(t, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		must(t, errors.Join(l.errs...))
		for _, via := range []string{d.east.grpc, d.west.grpc} {
			if l.committed[via] < before[via]+10 {
				return fmt.Errorf("payments through %s have stopped", via)
			}
		}
		return nil
	})
}

// The steps are those of docs/upgrading.md. Every old process is killed, so that payments are interrupted in flight.
func TestRollingUpgradeUnderLoad(t *testing.T) {
	t.Parallel()
	upgradeFrom(t, pastReleases(t), upgradeUnderLoad)
}

func upgradeUnderLoad(t *testing.T, baseline, current release) {
	d := newDeployment(t)
	east, west := d.east, d.west
	baseline.start(t, d.arbiter, east.broker, east.wallet, west.broker, west.wallet)
	baseline.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	baseline.run(t, 0, d.command("participant", "set", "wallet", "--account-field", "account", "--endpoint", "east="+east.walletURL+",west="+west.walletURL)...)
	l := &load{balances: map[string]int{}, committed: map[string]int{}}
	for i := range loadAccounts {
		l.balances[loadAccount(i)] = loadDeposit
		for _, r := range []region{east, west} {
			post(t, r.walletURL+"/accounts", fmt.Sprintf(`{"id":%q,"balance":%d}`, loadAccount(i), loadDeposit))
		}
	}
	baseline.start(t, east.service, west.service)

	ctx, cancel := context.WithTimeout(t.Context(), 5*hangLimit)
	defer cancel()
	running, stop := context.WithCancel(ctx)
	defer stop()
	var workers sync.WaitGroup
	for worker, r := range []region{east, east, west, west} {
		conn, err := client.Dial(r.grpc)
		must(t, err)
		workers.Go(func() {
			err := errors.Join(l.pay(ctx, running, conn, r.grpc, worker), conn.Close())
			l.mu.Lock()
			defer l.mu.Unlock()
			l.errs = append(l.errs, err)
		})
	}
	l.awaitProgress(t, d)
	for _, s := range []*service{d.arbiter, east.broker, west.broker, east.wallet, east.service, west.wallet, west.service} {
		current.start(t, s)
		l.awaitProgress(t, d)
	}
	stop()
	workers.Wait()
	must(t, errors.Join(l.errs...))

	eventually(t, func(context.Context) error {
		for _, r := range []region{east, west} {
			var got struct {
				Balances, Frozen map[string]int
				Faults           []string
			}
			must(t, request(t.Context(), http.MethodGet, r.walletURL+"/balances", "", &got))
			must(t, request(t.Context(), http.MethodGet, r.walletURL+"/state", "", &got))
			for account, want := range l.balances {
				if got.Balances[account] != want || got.Frozen["CNY"] != 0 || len(got.Faults) > 0 {
					return fmt.Errorf("%s has %+v, want %v", r.walletURL, got, l.balances)
				}
			}
		}
		return nil
	})
	conn, err := client.Dial(west.grpc)
	must(t, err)
	for _, gid := range l.gids {
		if state, err := conn.Get(ctx, gid); err != nil || !state.Committed() {
			t.Errorf("%s was acknowledged, and is now %v: %v", gid, state, err)
		}
	}
	must(t, conn.Close())
	current.run(t, 0, d.command("region", "verify")...)
	t.Logf("%d payments", len(l.gids))
}
