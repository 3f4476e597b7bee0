package requests

import (
	"errors"
	"fmt"
	"math/rand/v2"
)

// rehearsalAttempts allows for a request that the application refuses for most of its values.
const rehearsalAttempts = 30

// ErrNeverCommitted means that a request was refused in every attempt of a rehearsal.
var ErrNeverCommitted = errors.New("never committed")

// Send executes a request. refusal is empty if it has committed, and otherwise says why not.
type Send func(*Instance) (refusal string, err error)

// Rehearse sends requests one at a time, until each has committed once. No other goroutine may use the generator meanwhile.
func (g *Generator) Rehearse(random *rand.Rand, send Send) error {
	for _, c := range g.set.ordered {
		if err := g.commit(c, random, send); err != nil {
			return err
		}
	}
	return nil
}

func (g *Generator) commit(c *compiled, random *rand.Rand, send Send) error {
	var refusal string
	for range rehearsalAttempts {
		for earlier := g.missing(c); earlier != nil; earlier = g.missing(c) {
			if err := g.commit(earlier, random, send); err != nil {
				return err
			}
		}
		instance, err := g.generate(c, random)
		if errors.Is(err, errEmptyRange) {
			refusal = err.Error()
			continue
		}
		if err == nil {
			refusal, err = send(instance)
		}
		if err != nil {
			return err
		}
		if refusal == "" {
			g.Committed(instance)
			return nil
		}
	}
	return fmt.Errorf("request %s %w in %d attempts; the last one: %s", c.Name, ErrNeverCommitted, rehearsalAttempts, refusal)
}
