package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// creditsService is participants/replicated/example.
var creditsService = proc.Service{
	Name: "credits", AccountField: "user", Program: "credits", Ready: "/lockstep/probe",
	Args: func(listen, db, _ string) []string { return []string{"--listen", listen, "--db", db} },
}

const exampleOpening = `{"user":%q,"amount":%d}`

// credits is a client of creditsService that records every committed transfer.
type credits struct {
	http bench.HTTP
	// regions and coordinators are in the deployment's order.
	regions      []string
	coordinators []*client.Client
	// databases is set for a sidecar file with tables, which has one branch for a transfer, and no route for balances.
	databases []string

	spent, earned      []atomic.Int64
	committed, aborted atomic.Int64
}

func newCredits(regions []string, users int) *credits {
	return &credits{http: bench.NewHTTP(nil), regions: regions, spent: make([]atomic.Int64, users), earned: make([]atomic.Int64, users)}
}

func userID(n int) string { return "user" + strconv.Itoa(n) }

// open opens every account in every region, as the example requires.
func (c *credits) open(ctx context.Context, opening string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for n := range c.spent {
		if c.databases != nil {
			group.Go(func() error { return c.insert(ctx, userID(n)) })
			continue
		}
		for _, region := range c.regions {
			group.Go(func() error { return c.openAt(ctx, region, fmt.Sprintf(opening, userID(n), proc.Deposit)) })
		}
	}
	return group.Wait()
}

// openAt repeats an opening that the other region has not confirmed yet, as --survive region requires of a client.
func (c *credits) openAt(ctx context.Context, region, body string) error {
	const attempts = 10
	for attempt := 1; ; attempt++ {
		response, err := c.http.Send(ctx, http.MethodPost, region+"/accounts", "", body)
		if err != nil || response.Status == http.StatusOK || response.Status == http.StatusNoContent {
			return err
		}
		if response.Status != http.StatusServiceUnavailable || attempt == attempts {
			return fmt.Errorf("open %s at %s: %s", body, region, response)
		}
	}
}

func creditsBranch(name, account string, payload []byte) client.Branch {
	url := "lockstep://" + creditsService.Name + "/" + name
	return client.Branch{ID: name, Account: account, Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel", Payload: payload}
}

func (c *credits) insert(ctx context.Context, user string) error {
	opening := creditsBranch("open", "", fmt.Appendf(nil, `{"user":%q,"amount":%d}`, user, proc.Deposit))
	committed, err := bench.Execute(ctx, c.coordinators[0], client.Tx{Gid: "open-" + user, Branches: []client.Branch{opening}})
	if err == nil && !committed {
		err = fmt.Errorf("the insert of %s was aborted", user)
	}
	return err
}

// transfer moves one credit between two random users, through the payer's home region.
func (c *credits) transfer(ctx context.Context, _ int) (bool, error) {
	users := len(c.spent)
	from := rand.IntN(users)
	to := (from + 1 + rand.IntN(users-1)) % users
	branch := func(op, user string) client.Branch {
		return creditsBranch(op, user, fmt.Appendf(nil, `{"user":%q,"amount":1}`, user))
	}
	payer := userID(from)
	tx := client.Tx{Gid: fmt.Sprintf("{%s}%016x", payer, rand.Uint64()), Branches: []client.Branch{branch("spend", payer), branch("earn", userID(to))}}
	if c.databases != nil {
		tx.Branches = []client.Branch{creditsBranch("transfer", "", fmt.Appendf(nil, `{"from":%q,"to":%q,"amount":1}`, payer, userID(to)))}
	}
	// A new deployment deals the slots to its regions in turn.
	committed, err := bench.Execute(ctx, c.coordinators[slot.Of(payer)%len(c.coordinators)], tx)
	if committed {
		c.spent[from].Add(1)
		c.earned[to].Add(1)
		c.committed.Add(1)
	} else {
		c.aborted.Add(1)
	}
	return committed, err
}

// replicated waits until every account in every region matches the committed transfers.
func (c *credits) replicated(ctx context.Context) error {
	if c.databases != nil {
		return c.replicatedRows(ctx)
	}
	want := map[string]int64{}
	for n := range c.spent {
		id, spent := userID(n), c.spent[n].Load()
		want[id], want[id+":held"], want[id+":spent"] = proc.Deposit-spent+c.earned[n].Load(), 0, spent
	}
	return c.http.AwaitBalances(ctx, c.regions, want)
}

func (c *credits) replicatedRows(ctx context.Context) error {
	const query = "SELECT string_agg(concat_ws(' ', free, held, spent), ',' ORDER BY length(id), id) FROM credits"
	rows := make([]string, len(c.spent))
	for n := range rows {
		spent := c.spent[n].Load()
		rows[n] = fmt.Sprint(proc.Deposit-spent+c.earned[n].Load(), 0, spent)
	}
	for _, address := range c.databases {
		if err := awaitText(ctx, address, query, strings.Join(rows, ","), 100*time.Millisecond); err != nil {
			return fmt.Errorf("the money does not match the clients' answers: %w", err)
		}
	}
	return nil
}
