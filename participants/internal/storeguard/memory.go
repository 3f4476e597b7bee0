package storeguard

import (
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// Memory is what this process knows that its database has acknowledged. It is safe for concurrent use.
type Memory struct {
	mu sync.Mutex
	// loaded means that the process has looked for the database's identity.
	loaded bool
	// expected is the id that the database must have, or "" if it is not registered.
	expected string
	// required has the commits that this process has made or was told of, by database id. It is replaced, never changed.
	required map[string]storecheck.Position
	free     []Lane
	// last is this process's latest commit.
	last commit
	// connections has each pair of database and server that the process has reached.
	connections map[connection]*confirmation
	// names has every challenge that it has made.
	names []string

	// HasRoster must be set before the first use if the Table is a RosterTable.
	HasRoster bool
}

// Lane is a counter in the database that only this process raises.
type Lane struct {
	Name string
	// Count is what this process has committed last. A lane with the count 0 does not exist yet.
	Count int64
	// id and generation are those of the database.
	id         string
	generation int64
}

// commit is a lane with the count that this process has committed on a server.
type commit struct {
	Lane
	server string
}

type connection struct{ id, server string }

// confirmation says whether every witness was consulted after the process had reached a server.
// Without that, a restored database would pass whenever the caller did not know of the lost commits.
type confirmation struct {
	challenge string
	confirmed bool
	// waived means that a coordinator of an older release has called. It consults no witness, so requests without a claim need not wait.
	waived bool

	// order is the number of connections that the process had reached before.
	order int
	// recordedAt is when the process last wrote this challenge's row.
	recordedAt time.Time
	// shownAt is when it last answered a check, or wrote a note instead.
	shownAt time.Time
	// wasLeft means that the process has turned to a restarted server, and never uses this one again. committing counts its commits in flight on this one.
	wasLeft    bool
	committing int
}

// Hear adds what a coordinator knows.
func (m *Memory) Hear(claim *storecheck.Claim) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.require(storecheck.Position{}, claim.Position)
	for _, c := range m.connections {
		c.confirmed = c.confirmed || slices.Contains(claim.Challenges, c.challenge)
	}
}

// require needs m.mu.
func (m *Memory) require(checked, next storecheck.Position) {
	required := make(map[string]storecheck.Position, len(m.required)+1)
	maps.Copy(required, m.required)
	required[next.ID] = required[next.ID].Replace(checked, next)
	m.required = required
}

// Answer returns what the process knows of a database. It implies every claim that Hear has been given.
func (m *Memory) Answer(id string) storecheck.Claim {
	m.mu.Lock()
	defer m.mu.Unlock()
	claim := storecheck.Claim{Position: m.required[id]}
	for at, c := range m.connections {
		if at.id == id && !c.confirmed && !c.wasLeft {
			claim.Challenges = append(claim.Challenges, c.challenge)
		}
	}
	return claim
}

// requirement is a snapshot of Memory. A transaction takes it before it begins, so it can see every commit that it names.
type requirement struct {
	expected string
	required map[string]storecheck.Position
	last     commit
	// processRows say whether this process has been retired.
	processRows []string
}

func (m *Memory) requirement() (_ requirement, loaded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	want := requirement{expected: m.expected, required: m.required, last: m.last}
	for _, c := range m.connections {
		if m.HasRoster && !c.wasLeft {
			want.processRows = append(want.processRows, storecheck.ProcessPrefix+c.challenge)
		}
	}
	return want, m.loaded
}

// Registered reports whether a coordinator has registered the database, as far as this process has seen.
func (m *Memory) Registered() bool {
	want, _ := m.requirement()
	return want.applies()
}

// applies is false while nobody has registered the database.
func (r requirement) applies() bool { return r.expected != "" || len(r.required) > 0 }

func (r requirement) lanes() (names []string) {
	for _, position := range r.required {
		names = slices.AppendSeq(names, maps.Keys(position.Lanes))
	}
	names = append(names, r.processRows...)
	slices.Sort(names)
	return names
}

// of returns the position that a database must have to be the one with an id.
func (r requirement) of(id string) storecheck.Position {
	want := r.required[id]
	want.ID = id
	return want
}

// load notes the id that the database had when the process first looked.
func (m *Memory) load(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.loaded {
		m.loaded = true
		m.expected = id
	}
}

// expect notes the id that a coordinator has registered.
func (m *Memory) expect(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.loaded = true
	m.expected = id
}

// reached returns the state of a connection. With waive, it notes the call of an older coordinator.
func (m *Memory) reached(at connection, found *State, waive bool) confirmation {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.connections[at]
	if c == nil {
		if m.connections == nil {
			m.connections = map[connection]*confirmation{}
		}
		c = &confirmation{order: len(m.connections)}
		m.challengeAgain(c)
		m.connections[at] = c
	}
	isRetired := Standing(found.Lanes[storecheck.ProcessPrefix+c.challenge]) >= Retired
	if isRetired || c.confirmed && !found.admitted() { // The latter means that a coordinator has admitted another server.
		m.challengeAgain(c)
	}
	c.waived = c.waived || waive
	return *c
}

// challengeAgain needs m.mu.
func (m *Memory) challengeAgain(c *confirmation) {
	c.confirmed = false
	c.recordedAt = time.Time{}
	c.challenge = randomName()
	m.names = append(m.names, c.challenge)
}

// takeLane returns a lane that no other transaction uses.
func (m *Memory) takeLane(in storecheck.Identity) Lane {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free = slices.DeleteFunc(m.free, func(l Lane) bool { return l.id != in.ID || l.generation != in.Generation })
	if len(m.free) == 0 {
		return Lane{id: in.ID, generation: in.Generation, Name: randomName()}
	}
	last := m.free[len(m.free)-1]
	m.free = m.free[:len(m.free)-1]
	return last
}

// committed notes a commit that raised l on a database that had checked.
func (m *Memory) committed(l Lane, server string, checked storecheck.Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.Count++
	m.last = commit{l, server}
	m.free = append(m.free, l)
	m.require(checked, storecheck.Position{ID: l.id, Generation: l.generation, Lanes: map[string]int64{l.Name: l.Count}})
}

// randomName has 80 random bits.
func randomName() string { return rand.Text()[:16] }
