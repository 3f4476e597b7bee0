package control

import (
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// slotSet is a selection of slots. The nil set selects all of them.
type slotSet map[int]bool

func (s slotSet) has(n int) bool { return s == nil || s[n] }

// where returns the selected slots whose owner matches, in ascending order.
func (s slotSet) where(owners *slot.Map, match func(slot.Owner) bool) (slots []int) {
	for n, owner := range owners {
		if s.has(n) && match(owner) {
			slots = append(slots, n)
		}
	}
	return slots
}

func (s slotSet) ownedBy(owners *slot.Map, region string) []int {
	return s.where(owners, func(o slot.Owner) bool { return o.Region == region })
}

// allSlots selects every slot.
var allSlots slotSet

// parseSlots reads a list such as 0-31,40. The empty list selects all slots.
func parseSlots(list string) (slotSet, error) {
	if list == "" {
		return allSlots, nil
	}
	out := slotSet{}
	for part := range strings.SplitSeq(list, ",") {
		first, last, ranged := strings.Cut(strings.TrimSpace(part), "-")
		a, err := strconv.Atoi(first)
		b := a
		if err == nil && ranged {
			b, err = strconv.Atoi(last)
		}
		if err != nil || a < 0 || b >= slot.Count || b < a {
			return nil, invalid("slots", "%q is no slot or range of 0 to %d", part, slot.Count-1)
		}
		for n := a; n <= b; n++ {
			out[n] = true
		}
	}
	return out, nil
}

// SlotList formats ascending slot numbers as a list such as 0-31,40.
func SlotList(slots []int) string {
	var parts []string
	for i := 0; i < len(slots); {
		j := i
		for j+1 < len(slots) && slots[j+1] == slots[j]+1 {
			j++
		}
		part := strconv.Itoa(slots[i])
		if j > i {
			part += "-" + strconv.Itoa(slots[j])
		}
		parts = append(parts, part)
		i = j + 1
	}
	return strings.Join(parts, ",")
}
