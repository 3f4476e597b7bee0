// Package firstn keeps the values with the smallest keys out of any number, in bounded memory.
// The result does not depend on the order of arrival, so regions with the same data choose the same values.
package firstn

import (
	"iter"
	"maps"
	"slices"
)

// Set holds up to twice its limit. It is not safe for concurrent use.
type Set[V any] struct {
	limit, added int
	values       map[string]V
	// last is the largest key that can still be kept. It is valid once a value has been dropped.
	last string
}

// New returns a set that keeps limit values, which must be at least 1.
func New[V any](limit int) *Set[V] { return &Set[V]{limit: limit, values: map[string]V{}} }

// Add offers a value. Keys must be distinct.
func (s *Set[V]) Add(key string, value V) {
	s.added++
	if s.last != "" && key > s.last {
		return
	}
	s.values[key] = value
	if len(s.values) >= 2*s.limit {
		s.trim()
	}
}

// Omitted counts the values that All leaves out.
func (s *Set[V]) Omitted() int { return max(s.added-s.limit, 0) }

// All yields the kept values in the order of their keys.
func (s *Set[V]) All() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range s.trim() {
			if !yield(key, s.values[key]) {
				return
			}
		}
	}
}

// trim drops the values beyond the limit, and returns the sorted keys of the others.
func (s *Set[V]) trim() []string {
	keys := slices.Sorted(maps.Keys(s.values))
	if len(keys) <= s.limit {
		return keys
	}
	for _, key := range keys[s.limit:] {
		delete(s.values, key)
	}
	s.last = keys[s.limit-1]
	return keys[:s.limit]
}
