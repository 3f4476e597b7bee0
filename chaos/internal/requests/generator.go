package requests

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// keptCommits is how many of a request's latest commits later requests can use.
const keptCommits = 64

// Generator makes the requests of one run. It is safe for concurrent use.
type Generator struct {
	set      *Set
	accounts []string

	mu     sync.Mutex
	serial int64
	// commits has, by request, the latest commits that no request has followed.
	commits map[string][]*Instance
}

// Instance is a request with its values.
type Instance struct {
	Request *Request
	// Calls has an entry for each of the request's branches.
	Calls []Call
	// Gid is set by the caller. Follows and Uses have that of the commits in after and from.
	Gid, Follows string
	Uses         []string

	values  map[string]datum
	follows *Instance
}

// Call is a branch with its templates filled in.
type Call struct {
	Payload, Account string
	// IDs are the accounts and generated ids in them.
	IDs []string
}

// Generator returns a generator without commits. Its serial numbers count from firstSerial.
func (s *Set) Generator(accounts []string, firstSerial int64) *Generator {
	return &Generator{set: s, accounts: accounts, serial: firstSerial, commits: map[string][]*Instance{}}
}

// Draw picks a request by weight, among those whose earlier requests have committed. It returns nil if one of its ranges is empty.
func (g *Generator) Draw(random *rand.Rand) (*Instance, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var picked *compiled // A set has no cycle, so some request needs no other.
	total := 0
	for _, c := range g.set.ordered {
		if g.missing(c) != nil {
			continue
		}
		if total += c.weight; random.IntN(total) < c.weight {
			picked = c
		}
	}
	instance, err := g.generate(picked, random)
	if errors.Is(err, errEmptyRange) {
		return nil, nil
	}
	return instance, err
}

// Committed lets later requests use the instance's values.
func (g *Generator) Committed(i *Instance) {
	g.mu.Lock()
	defer g.mu.Unlock()
	commits := append(g.commits[i.Request.Name], i)
	g.commits[i.Request.Name] = commits[max(0, len(commits)-keptCommits):]
}

// Aborted lets another request follow the commit that the instance followed.
func (g *Generator) Aborted(i *Instance) {
	if i.follows != nil {
		g.Committed(i.follows)
	}
}

// missing returns a request that must commit before c can be sent, or nil.
func (g *Generator) missing(c *compiled) *compiled {
	for _, earlier := range g.set.ordered {
		if len(g.commits[earlier.Name]) < c.needs[earlier.Name] {
			return earlier
		}
	}
	return nil
}

func (g *Generator) generate(c *compiled, random *rand.Rand) (*Instance, error) {
	i := &Instance{Request: c.Request, values: map[string]datum{}}
	if c.After != "" {
		i.follows, g.commits[c.After] = take(g.commits[c.After], random)
		i.Follows = i.follows.Gid
		maps.Copy(i.values, i.follows.values)
	}
	unused := maps.Clone(g.commits)
	for _, name := range c.references {
		from := c.Values[name].From
		var earlier *Instance
		earlier, unused[from] = take(unused[from], random)
		i.Uses = append(i.Uses, earlier.Gid)
		for field, value := range earlier.values {
			i.values[name+"."+field] = value
		}
	}
	for _, s := range c.steps {
		value, err := s.draw(drawing{g, random, i.values})
		if err != nil {
			return nil, fmt.Errorf("request %s: value %s: %w", c.Name, s.name, err)
		}
		i.values[s.name] = value
	}
	return i, i.fill()
}

// take returns a random commit and the others. It does not change its argument.
func take(commits []*Instance, random *rand.Rand) (*Instance, []*Instance) {
	n := random.IntN(len(commits))
	return commits[n], slices.Concat(commits[:n], commits[n+1:])
}

func (i *Instance) fill() error {
	for _, b := range i.Request.Branches {
		call := Call{Payload: b.Payload.fill(i.values), Account: b.Account.fill(i.values)}
		if err := b.Payload.checkJSON(call.Payload); err != nil {
			return fmt.Errorf("request %s: branch %s: payload: %w", i.Request.Name, b.Name, err)
		}
		for _, name := range (b.Payload + b.Account).names() {
			if value := i.values[name]; value.isID {
				call.IDs = append(call.IDs, value.text)
			}
		}
		i.Calls = append(i.Calls, call)
	}
	return nil
}
