package sidecar

import (
	"maps"
	"math"
	"slices"
)

// This file reasons about inequalities: whether the file's bounds imply a CHECK, and which row comes closest to a state that breaks one.

type span struct{ least, most int64 }

func (s span) clamp(n int64) int64 { return min(max(n, s.least), s.most) }

// ranges has the values that each counter can have, by key.
type ranges map[string]span

func (r ranges) of(key string) span {
	if s, isBounded := r[key]; isBounded {
		return s
	}
	return span{-math.MaxInt64, math.MaxInt64}
}

// greatest returns the most that the terms of q other than one key can add up to, after multiplying each by sign.
func (r ranges) greatest(q inequality, sign int64, except string) (sum int64, isBounded bool) {
	for key, own := range q.signs {
		term := max(sign*own*r.of(key).least, sign*own*r.of(key).most)
		switch {
		case key == except:
		case term == math.MaxInt64:
			return 0, false
		default:
			sum = plus(sum, term)
		}
	}
	return sum, true
}

// narrow removes the values that the inequalities exclude. Each round follows chains of them one step further.
func (r ranges) narrow(all []inequality) {
	for range all {
		for _, q := range all {
			for key, sign := range q.signs {
				others, isBounded := r.greatest(q, 1, key)
				switch room, s := plus(q.constant, others), r.of(key); {
				case !isBounded:
				case sign > 0:
					r[key] = span{max(s.least, -room), s.most}
				default:
					r[key] = span{s.least, min(s.most, room)}
				}
			}
		}
	}
}

func (c *Config) ranges() ranges {
	var all []inequality
	for _, l := range c.limits {
		all = append(all, l.inequality)
	}
	r := ranges{}
	r.narrow(all)
	return r
}

// implies reports whether every state within the file's bounds satisfies q.
func (c *Config) implies(q inequality) bool {
	if worst, isBounded := c.ranges().greatest(q, -1, ""); isBounded && q.constant >= worst {
		return true
	}
	return slices.ContainsFunc(c.limits, func(l limit) bool { return maps.Equal(l.signs, q.signs) && l.constant <= q.constant })
}

// closest returns counters that satisfy the inequalities. It chooses them in the order of their keys, so every process agrees.
func closest(counters map[string]int64, all []inequality) map[string]int64 {
	if !slices.ContainsFunc(all, func(q inequality) bool { return q.room(counters) < 0 }) {
		return counters
	}
	r, chosen := ranges{}, maps.Clone(counters)
	var keys []string
	for _, q := range all {
		keys = slices.AppendSeq(keys, maps.Keys(q.signs))
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		r.narrow(all)
		n := r.of(key).clamp(counters[key])
		put(&chosen, key, n)
		r[key] = span{n, n}
	}
	return chosen
}
