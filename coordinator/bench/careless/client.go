// Package careless is a seeded client that skips, repeats, reorders and alters its calls, and then checks that nothing is half posted.
// Lockstep's own tests and lockstep-chaos ci use it.
package careless

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Opening is the balance that each account must have at the start, in minor units.
const Opening = 1_000_000

// Config describes a running deployment.
type Config struct {
	Seed uint64
	// Coordinators has the URL of the HTTP API by region.
	Coordinators map[string]string
	Services     []Service
	// Accounts are open at every service. A correct transfer moves at most MaxAmount between two of them.
	Accounts  []string
	MaxAmount int
}

// Client sends scripts to a deployment, and remembers the answers. Read its fields only while no script runs.
type Client struct {
	Config
	// Scripts are those that Outcomes looks up.
	Scripts []*Script
	// Correct counts the transfers without a mistake that had to commit. Failed describes those that did not.
	Correct int
	Failed  []string

	// regions are those that the client may use. phase is odd while a region is being lost or returned.
	regions atomic.Pointer[[]string]
	phase   atomic.Int64

	mu sync.Mutex
	// acknowledged has the gids whose commit was answered with success.
	acknowledged map[string]bool
	// stored has the branches that the coordinator has accepted, by gid.
	stored map[string][]Branch
}

// New returns a client that uses all regions.
func New(config Config) *Client {
	c := &Client{Config: config, acknowledged: map[string]bool{}, stored: map[string][]Branch{}}
	c.Use(c.allRegions()...)
	return c
}

func (c *Client) allRegions() []string { return slices.Sorted(maps.Keys(c.Coordinators)) }

// Use sets the regions to which the client sends its calls.
func (c *Client) Use(regions ...string) { c.regions.Store(&regions) }

// Transfer runs one round of scripts. The fault, unless it is nil, starts after a third of them, while some are in flight.
func (c *Client) Transfer(ctx context.Context, round uint64, transfers int, fault func()) {
	const clients = 12
	var all sync.WaitGroup
	defer all.Wait()
	running := make(chan struct{}, clients)
	for i := range transfers {
		rnd := rand.New(rand.NewPCG(c.Seed, round<<32|uint64(i)))
		s := c.correctScript(rnd, fmt.Sprintf("t%d-%d", round, i))
		for range rnd.IntN(4) {
			s.makeMistake(rnd)
		}
		if fault != nil && i == transfers/3 {
			c.phase.Add(1)
			fault()
			c.phase.Add(1)
		}
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			c.run(ctx, rnd, s)
		})
	}
}

// run ignores every answer, as a careless client does. A client without mistakes repeats a call whose outcome is unknown.
func (c *Client) run(ctx context.Context, rnd *rand.Rand, s *Script) {
	phase, region, isCorrect := c.phase.Load(), pick(rnd, *c.regions.Load()), len(s.Mistakes) == 0
	for _, call := range s.Calls {
		status, answer := c.Call(ctx, region, s, call)
		for deadline := time.Now().Add(20 * time.Second); isCorrect && ctx.Err() == nil && (status == 0 || status >= 412) && c.phase.Load() == phase && time.Now().Before(deadline); {
			time.Sleep(50 * time.Millisecond)
			status, answer = c.Call(ctx, region, s, call)
		}
		c.noteAnswer(s, call, status, answer)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Scripts = append(c.Scripts, s)
	s.WasInterrupted = phase%2 == 1 || c.phase.Load() != phase
	if isCorrect && !s.WasInterrupted {
		if c.Correct++; !c.acknowledged[s.Gid] {
			c.Failed = append(c.Failed, fmt.Sprintf("a correct transfer has not committed: %v\n%s", s, strings.Join(s.Answers, "\n")))
		}
	}
}

func (c *Client) noteAnswer(s *Script, call Call, status int, answer string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.Answers = append(s.Answers, fmt.Sprintf("%s: %d %.300s", call.Verb, status, answer))
	if status == http.StatusOK && (call.Verb == "commit" || call.Verb == "execute" && strings.Contains(answer, "PHASE_COMMIT")) {
		c.acknowledged[call.Gid], s.IsAcknowledged = true, true
	}
	// A commit follows the answers to its registrations. Only an Execute can commit without an answer.
	mayBeStored := call.Verb == "execute" && status/100 != 4 || call.Verb == "begin" && status == http.StatusOK
	if mayBeStored && len(c.stored[call.Gid]) == 0 || call.Verb == "register" && status == http.StatusOK {
		for _, b := range call.Branches {
			if !slices.ContainsFunc(c.stored[call.Gid], func(other Branch) bool { return other.ID == b.ID }) {
				c.stored[call.Gid] = append(c.stored[call.Gid], b)
			}
		}
	}
}

// SendCalls sends some of a script's calls once each.
func (c *Client) SendCalls(ctx context.Context, region string, s *Script, calls []Call) {
	for _, call := range calls {
		status, answer := c.Call(ctx, region, s, call)
		c.noteAnswer(s, call, status, answer)
	}
}
