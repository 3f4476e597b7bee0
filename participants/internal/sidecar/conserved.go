package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file has the file's key conserved.

// quantity is the sum of some columns, whose total over all rows a transaction must not change.
type quantity struct {
	Columns     []string `yaml:"columns"`
	IssuedBy    []string `yaml:"issued_by"`
	DestroyedBy []string `yaml:"destroyed_by"`
}

func (c *Config) checkConserved() (err error) {
	for _, name := range slices.Sorted(maps.Keys(c.Conserved)) {
		q, key := c.Conserved[name], fmt.Sprintf("conserved.%.80s", name)
		if len(q.Columns) == 0 {
			err = errors.Join(err, fmt.Errorf("%s.columns: list at least one", key))
		}
		taken := map[string]bool{}
		for _, column := range q.Columns {
			err = errors.Join(err, c.checkIntegerColumn(key+".columns", column), claim(key+".columns", column, taken))
		}
		for _, branch := range slices.Concat(q.IssuedBy, q.DestroyedBy) {
			if _, isListed := c.Branches[branch]; !isListed {
				err = errors.Join(err, fmt.Errorf("%s: the file lists no branch %.80q", key, branch))
			}
		}
	}
	return err
}

func (c *Config) quantities() (all map[string]replicated.Quantity[state]) {
	for name, q := range c.Conserved {
		put(&all, name, replicated.Quantity[state]{Of: q.of, IssuedBy: q.IssuedBy, DestroyedBy: q.DestroyedBy})
	}
	return all
}

func (q quantity) of(s state) (sum int64) {
	for _, column := range q.Columns {
		sum += s.Columns[column]
	}
	return sum
}
