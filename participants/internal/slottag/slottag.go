// Package slottag names each slot by a short hash tag. The tags are in stored ids, so they must never change.
package slottag

import (
	"strconv"
	"sync"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Of returns the smallest decimal number that hashes to slot n.
func Of(n int) string { return tags()[n] }

var tags = sync.OnceValue(func() *[slot.Count]string {
	var tags [slot.Count]string
	for i, missing := 0, slot.Count; missing > 0; i++ {
		if tag := strconv.Itoa(i); tags[slot.Of(tag)] == "" {
			tags[slot.Of(tag)] = tag
			missing--
		}
	}
	return &tags
})
