package check

import (
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// This file counts what is to happen sometimes: runs in which it never does look for faults where there are none. Which of it
// happens is for a whole set to say, not for a scenario.

// Rare is something that is to happen sometimes, as often as it did.
type Rare struct {
	What string `json:"what"`
	N    int    `json:"n"`
}

// gapMany is how many events a region is to lag by, once in a set.
const gapMany = 1000

var rare = []struct {
	what  string
	count func(v *view) int
}{
	{"a leader changed with transactions in flight", func(v *view) int {
		if !slices.ContainsFunc(v.Windows, func(w Window) bool { return w.InFlight > 0 }) {
			return 0
		}
		return v.Stores.Elections
	}},
	{"a new owner repeated a confirm", again},
	{"a client got no response, and the transaction was committed", func(v *view) int { return v.unknowns(history.Committed) }},
	{"a client got no response, and the transaction was aborted", func(v *view) int { return v.unknowns(history.Aborted) }},
	{"a cancel arrived without a try", func(v *view) (n int) {
		for i := range v.Books {
			for _, ops := range v.rows[i] {
				if ops["try"] == "cancel" {
					n++
				}
			}
		}
		return n
	}},
	{"a try that arrived after its cancel was refused", func(v *view) int {
		return count(v.lateTries(), func(c *tap.Call) bool { return c.Status == http.StatusConflict })
	}},
	{"a call arrived twice", func(v *view) int { return count(v.Calls, func(c *tap.Call) bool { return c.Kind == tap.Copy }) }},
	{"a call with a stale epoch was refused", func(v *view) int {
		return count(v.Calls, func(c *tap.Call) bool { return c.Status == http.StatusPreconditionFailed })
	}},
	{"a watch's history was compacted, and its keys were reloaded", func(v *view) int { return v.Stores.Relisted }},
	{"a region had more than 1,000 events to catch up on", func(v *view) int { return max(0, v.Lagged-gapMany) }},
	{"drift was repaired", func(v *view) int {
		return count(v.Repairs, func(r *tap.Repair) bool { return r.Status == http.StatusOK })
	}},
	{"drift was quarantined", func(v *view) int {
		return count(v.Plants, func(p *Plant) bool { return p.Quarantined })
	}},
	{"an overdraft was refused", func(v *view) int {
		return count(v.Ops, func(op *history.Op) bool { return op.Over && op.Outcome == history.OK && op.Value == history.Aborted })
	}},
	{"a region was lost within a second after it had acknowledged a global decision", lostAfterGlobal},
	{"a request was repeated with the same gid", func(v *view) int { return v.kinds(history.Again, history.OK) }},
	{"a gid was reused for another request, which was refused", func(v *view) int { return v.kinds(history.Other, history.Fail) }},
	{"one run had several crashes", func(v *view) int { return max(0, len(v.Windows)-1) }},
	{"a journal dropped a duplicate event", func(v *view) (n int) {
		for _, w := range v.Windows {
			n += w.Repeated
		}
		return n
	}},
	{"an etcd member caught up from a snapshot", func(v *view) (n int) {
		for _, w := range v.Windows {
			n += w.Snapshots
		}
		return n
	}},
	{"several faults overlapped", func(v *view) (n int) {
		for _, w := range v.Windows {
			n += max(0, w.Faults-1)
		}
		return n
	}},
}

// Sometimes counts them in one run's evidence, each of them, also those that did not happen.
func Sometimes(e *Evidence) []Rare {
	v := look(e)
	out := make([]Rare, len(rare))
	for i, r := range rare {
		out[i] = Rare{r.what, r.count(v)}
	}
	return out
}

// lostAfterGlobal counts the decisions that the loss of a region should have taken along, had they been durable in it alone.
func lostAfterGlobal(v *view) (n int) {
	for _, w := range v.Windows {
		n += count(v.Ops, func(op *history.Op) bool {
			return w.Lost && op.Everlasting() && op.End <= w.Injected && op.End > w.Injected-1e9
		})
	}
	return n
}

// again counts confirms that were taken at two epochs of their slot.
func again(v *view) int {
	first, twice := map[string]int64{}, map[string]bool{}
	for i := range v.Calls {
		c := &v.Calls[i]
		if c.Op != "confirm" || c.Kind != tap.Plain || c.Epoch == 0 {
			continue
		}
		if was, ok := first[c.Key()]; ok && was != c.Epoch {
			twice[c.Key()] = true
		}
		first[c.Key()] = c.Epoch
	}
	return len(twice)
}

// unknowns counts requests whose answer never came, and that ended so.
func (v *view) unknowns(as history.Value) int {
	return count(v.Ops, func(op *history.Op) bool {
		return op.Outcome == history.Unknown && op.Kind != history.Read && v.outcome[op.Gid] == as
	})
}

func (v *view) kinds(kind history.Kind, o history.Outcome) int {
	return count(v.all, func(op *history.Op) bool { return op.Kind == kind && op.Outcome == o })
}
