package sidecar

import (
	"cmp"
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

	// keys are those of the columns.
	keys []string
}

func (c *Config) checkConserved() (err error) {
	for _, name := range slices.Sorted(maps.Keys(c.Conserved)) {
		q, key := c.Conserved[name], fmt.Sprintf("conserved.%.80s", name)
		if len(q.Columns) == 0 {
			err = errors.Join(err, fmt.Errorf("%s.columns: list at least one", key))
		}
		taken := map[string]bool{}
		var first *column
		for _, column := range q.Columns {
			col, unlisted := c.conservedColumn(key+".columns", column)
			err = errors.Join(err, unlisted, claim(key+".columns", column, taken))
			if first = cmp.Or(first, col); col != nil && col.scale() != first.scale() {
				err = errors.Join(err, fmt.Errorf("%s.columns: %s and %s must have the same scale", key, first.name, col.name))
			}
			if col != nil {
				q.keys = append(q.keys, col.key)
			}
		}
		c.Conserved[name] = q
		for _, branch := range slices.Concat(q.IssuedBy, q.DestroyedBy) {
			if _, isListed := c.Branches[branch]; !isListed && !slices.Contains(c.RetiredBranches, branch) {
				err = errors.Join(err, fmt.Errorf("%s: the file lists no branch %.80q", key, branch))
			}
		}
	}
	return err
}

// quantities exempts an adoption, which only records what the rows already have.
func (c *Config) quantities() (all map[string]replicated.Quantity[state]) {
	for name, q := range c.Conserved {
		sum := func(s state) (sum int64) {
			for _, key := range q.keys {
				sum += s.Columns[key]
			}
			return sum
		}
		exempt := []string{adoptBranch}
		put(&all, name, replicated.Quantity[state]{Of: sum, IssuedBy: slices.Concat(q.IssuedBy, exempt), DestroyedBy: slices.Concat(q.DestroyedBy, exempt)})
	}
	return all
}

func (c *Config) isConserved(col *column) bool {
	for _, q := range c.Conserved {
		if slices.Contains(q.keys, col.key) {
			return true
		}
	}
	return false
}
