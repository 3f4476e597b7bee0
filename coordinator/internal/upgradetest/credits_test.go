//go:build servers

package upgradetest

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// credits is the example of the replicated SDK, or a sidecar with its branches, with a user in each region. Each pays the other.
type credits struct {
	d        deployment
	services [2]*service
	urls     [2]string
	// opening is the body that opens an account. It takes the user and the amount.
	opening string
	// decimals is set if requests give amounts with two digits after the point. The test always counts in the smallest unit.
	decimals bool

	owned, held [2]int // owned includes held
	// The old release leaves these transactions open, for each payer.
	toCommit, toAbort [2]string
	finished          []creditTransfer // by Execute
	committed         []creditTransfer // includes finished
}

type creditTransfer struct{ from, amount int }

// The amounts of the open transactions.
const creditsToCommit, creditsToAbort = 10, 100

func newCredits(t *testing.T, d deployment, database databaseFlags) *credits {
	c := &credits{d: d, opening: `{"user":%q,"amount":%s}`}
	for i := range c.services {
		addr := freeAddr(t)
		c.urls[i] = "http://" + addr
		c.services[i] = &service{ready: c.urls[i] + "/balances", argv: append([]string{exampleProgram, "--listen", addr}, database(t, i)...)}
	}
	return c
}

// amountJSON returns an amount as requests give it. It must not be negative.
func (c *credits) amountJSON(amount int) string {
	if c.decimals {
		return fmt.Sprintf(`"%d.%02d"`, amount/100, amount%100)
	}
	return strconv.Itoa(amount)
}

// branches returns the debit and the credit. payerURL and payeeURL are the endpoints of their participants.
func (c *credits) branches(x creditTransfer, payerURL, payeeURL string) []client.Branch {
	spend, earn := branch("spend", payerURL+"/spend", "", 0), branch("earn", payeeURL+"/earn", "", 0)
	spend.Payload = fmt.Appendf(nil, `{"user":%q,"amount":%s}`, owners[x.from], c.amountJSON(x.amount))
	earn.Payload = fmt.Appendf(nil, `{"user":%q,"amount":%s}`, owners[1-x.from], c.amountJSON(x.amount))
	return []client.Branch{spend, earn}
}

func (x creditTransfer) gid() string {
	return fmt.Sprintf("{%s}credits-%d", owners[x.from], x.amount)
}

func (c *credits) tx(x creditTransfer) client.Tx {
	return client.Tx{Gid: x.gid(), Branches: c.branches(x, "lockstep://credits", "lockstep://credits")}
}

func (c *credits) expectCommitted(x creditTransfer) {
	c.owned[x.from] -= x.amount
	c.owned[1-x.from] += x.amount
	c.committed = append(c.committed, x)
}

// begin leaves a transfer open after its tries.
func (c *credits) begin(t *testing.T, x creditTransfer) string {
	t.Helper()
	gid := c.d.regions()[x.from].begin(t, c.tx(x))
	for _, b := range c.branches(x, c.urls[x.from], c.urls[1-x.from]) {
		try(t, gid, b)
	}
	c.held[x.from] += x.amount
	return gid
}

func (c *credits) setUp(t *testing.T, old release) {
	c.d.register(t, old, "credits", "user", c.urls)
	for i, user := range owners {
		eventually(t, func(ctx context.Context) error { // Opening fails until a coordinator has announced the homes.
			return request(ctx, http.MethodPost, c.urls[i]+"/accounts", fmt.Sprintf(c.opening, user, c.amountJSON(deposit)), nil)
		})
		c.owned[i] = deposit
	}
	c.work(t, "old")
	for i := range owners {
		c.toCommit[i] = c.begin(t, creditTransfer{i, creditsToCommit * (i + 1)})
		c.toAbort[i] = c.begin(t, creditTransfer{i, creditsToAbort * (i + 1)})
	}
}

func (c *credits) work(t *testing.T, _ string) {
	for i := range owners {
		c.transfer(t, i)
	}
}

// transfer executes a new transfer from a region's user.
func (c *credits) transfer(t *testing.T, from int) {
	t.Helper()
	x := creditTransfer{from: from, amount: 125 << len(c.finished)}
	c.d.regions()[from].execute(t, c.tx(x))
	c.expectCommitted(x)
	c.finished = append(c.finished, x)
}

func (c *credits) finish(t *testing.T) {
	for i, r := range c.d.regions() {
		r.commit(t, c.toCommit[i], client.Finished)
		r.abort(t, c.toAbort[i])
		c.expectCommitted(creditTransfer{i, creditsToCommit * (i + 1)})
		c.held[i] -= (creditsToCommit + creditsToAbort) * (i + 1)
	}
}

func (c *credits) check(t *testing.T) {
	for _, x := range c.finished {
		c.d.regions()[x.from].execute(t, c.tx(x))
	}
	c.awaitBalances(t, c.urls[:]...)
}

// awaitBalances waits until each of these services has the expected balances, and they together have the expected holds.
func (c *credits) awaitBalances(t *testing.T, urls ...string) {
	t.Helper()
	eventually(t, func(context.Context) error {
		var held [2]int // Only an account's home has its holds.
		for _, base := range urls {
			var got struct{ Balances map[string]int }
			must(t, request(t.Context(), http.MethodGet, base+"/balances", "", &got))
			for i, user := range owners {
				if got.Balances[user]+got.Balances[user+":held"] != c.owned[i] {
					return fmt.Errorf("%s has %v, want %d for %s", base, got.Balances, c.owned[i], user)
				}
				held[i] += got.Balances[user+":held"]
			}
		}
		if held != c.held {
			return fmt.Errorf("%v credits are held, want %v", held, c.held)
		}
		return nil
	})
}
