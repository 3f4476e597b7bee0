package requests

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

const (
	maxWeight = 1000
	// samples is how often Compile generates every request, to find the mistakes that depend on the values.
	samples = 20
)

// valueName is a valid CEL identifier.
var valueName = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)

// Set is the checked requests of a topology.
type Set struct {
	// ordered has each request after those whose values it uses.
	ordered []*compiled
	byName  map[string]*compiled
}

type compiled struct {
	*Request
	weight int
	known  scope
	// references are the names of the values with From. steps generate the others, in order.
	references []string
	steps      []step
	// needs counts the commits of other requests that it uses.
	needs map[string]int
}

type step struct {
	name string
	source
}

// Compile checks requests, whose names must be unique. sampleAccounts stand in for those of a run.
func Compile(list []Request, sampleAccounts []string) (*Set, error) {
	s := &Set{byName: map[string]*compiled{}}
	for i := range list {
		if err := s.add(list, list[i].Name, nil); err != nil {
			return nil, err
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range samples {
		if err := s.Generator(sampleAccounts, 1).Rehearse(random, func(*Instance) (string, error) { return "", nil }); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Names returns the requests' names.
func (s *Set) Names() (names []string) {
	for _, c := range s.ordered {
		names = append(names, c.Name)
	}
	return names
}

// Request returns nil if there is none of that name.
func (s *Set) Request(name string) *Request {
	if c := s.byName[name]; c != nil {
		return c.Request
	}
	return nil
}

// UsesAccounts reports whether any request has a value of the kind account.
func (s *Set) UsesAccounts() bool {
	for _, c := range s.ordered {
		for _, v := range c.Values {
			if v.Kind == kindAccount {
				return true
			}
		}
	}
	return false
}

// add compiles a request after those that it needs. path has the requests that are waiting for it.
func (s *Set) add(list []Request, name string, path []string) error {
	if s.byName[name] != nil {
		return nil
	}
	if slices.Contains(path, name) {
		return fmt.Errorf("request %s can never be sent, because after and from form a cycle: %s", name, strings.Join(append(path, name), " needs "))
	}
	i := slices.IndexFunc(list, func(r Request) bool { return r.Name == name })
	if i < 0 {
		return fmt.Errorf("request %s: after or from names %q, but no request has that name", path[len(path)-1], name)
	}
	c := newCompiled(&list[i])
	for _, needed := range slices.Sorted(maps.Keys(c.needs)) {
		if err := s.add(list, needed, append(path, name)); err != nil {
			return err
		}
	}
	if err := s.compile(c); err != nil {
		return fmt.Errorf("request %s: %w", name, err)
	}
	s.ordered, s.byName[name] = append(s.ordered, c), c
	return nil
}

func newCompiled(r *Request) *compiled {
	c := &compiled{Request: r, weight: 1, known: scope{}, needs: map[string]int{}}
	if r.Weight != nil {
		c.weight = int(*r.Weight)
	}
	if r.After != "" {
		c.needs[r.After]++
	}
	for _, name := range slices.Sorted(maps.Keys(r.Values)) {
		if from := r.Values[name].From; from != "" {
			c.needs[from]++
			c.references = append(c.references, name)
		}
	}
	return c
}

func (s *Set) compile(c *compiled) error {
	switch {
	case c.weight < 1 || c.weight > maxWeight:
		return fmt.Errorf("weight is %d, but must be between 1 and %d", c.weight, maxWeight)
	case len(c.Branches) == 0:
		return errors.New("branches must list at least one branch")
	case len(c.references) >= keptCommits:
		return fmt.Errorf("it may have at most %d values with from", keptCommits-1)
	}
	if err := s.inherit(c); err != nil {
		return err
	}
	if err := c.compileValues(); err != nil {
		return err
	}
	for i := range c.Branches {
		if err := c.Branches[i].check(c.known); err != nil {
			return fmt.Errorf("branch %s: %w", c.Branches[i].Name, err)
		}
	}
	return nil
}

// inherit adds the values of earlier requests to c.known, and checks the form of c's own.
func (s *Set) inherit(c *compiled) error {
	if c.After != "" {
		maps.Copy(c.known, s.byName[c.After].known)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Values)) {
		if !valueName.MatchString(name) {
			return fmt.Errorf("value %q: a name must begin with a lowercase letter, and have only lowercase letters, digits and underscores", name)
		}
		for inherited := range c.known {
			if first, _, _ := strings.Cut(inherited, "."); first == name {
				return fmt.Errorf("value %s: request %s, which it follows, already has that value; use another name", name, c.After)
			}
		}
		v := c.Values[name]
		if err := v.checkForm(); err != nil {
			return fmt.Errorf("value %s: %w", name, err)
		}
	}
	for _, name := range c.references {
		for field, of := range s.byName[c.Values[name].From].known {
			c.known[name+"."+field] = of
		}
	}
	return nil
}

// compileValues compiles each value once those in its expressions are known, so their order in the file does not matter.
func (c *compiled) compileValues() error {
	waiting := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Values)), func(name string) bool { return c.Values[name].From != "" })
	for len(waiting) > 0 {
		var failed []string
		var errs []error
		for _, name := range waiting {
			v := c.Values[name]
			s, err := v.compile(c.known)
			if err != nil {
				failed, errs = append(failed, name), append(errs, fmt.Errorf("value %s: %w", name, err))
				continue
			}
			c.steps, c.known[name] = append(c.steps, step{name, s}), s.of
		}
		if len(failed) == len(waiting) {
			return errors.Join(errs...)
		}
		waiting = failed
	}
	return nil
}
