package takeover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file asks the surviving coordinators for their holds. Requests outlive the attempt that started them, and answers are kept.

const (
	holdsBytes = 256 << 20
	// A request gets firstTimeout, and twice as long after each timeout, up to lastTimeout.
	firstTimeout = 2 * time.Second
	lastTimeout  = 2 * time.Minute
	sealsTimeout = 10 * time.Second
)

// inquiry collects the holds on some failed-over slots.
type inquiry struct {
	lost  int
	slots map[int]slot.Epoch
	// ended is the result of readEndedChains for the owners in endedUnder. holds.mu guards both.
	ended      map[chain]*slot.Seal
	endedUnder *slot.Map

	mu      sync.Mutex
	sources map[source]*progress
	// covered has the slots whose transactions are reported.
	covered map[chain]bool
	holds   map[branchKey]*post
	// confirming has the effects of reported transactions that may have been posted at the failed region.
	confirming []*engine.Call
	// reread marks the failed regions whose slots were read after their earlier events had arrived.
	reread map[int]bool
	// ownEnds and otherEnds say how far this region and the others have published their chains.
	ownEnds, otherEnds map[chain]uint64
}

// source is a coordinator. The empty address is this process.
type source struct{ region, address string }

type progress struct {
	asking  bool
	timeout time.Duration
	err     error
}

type branchKey struct {
	gid    txn.Gid
	branch txn.BranchID
}

func newInquiry(lost int, slots map[int]slot.Epoch) *inquiry {
	return &inquiry{
		lost: lost, slots: slots, sources: map[source]*progress{}, covered: map[chain]bool{},
		holds: map[branchKey]*post{}, ownEnds: map[chain]uint64{}, otherEnds: map[chain]uint64{}, reread: map[int]bool{},
	}
}

// uncovered returns a slot of each surviving region whose transactions are not all reported. The caller holds q.mu.
func (q *inquiry) uncovered(owners *slot.Map) map[string]int {
	regions := map[string]int{}
	for n, o := range owners {
		// The transactions of a slot that is being failed over come from the journal; see readThirdRegions.
		arriving := o.Status == slot.Taken || q.slots[n] != 0 && o.Lost != 0
		if origin := o.Epoch.Region(); o.Region != "" && origin != q.lost && !arriving && !q.covered[chain{origin, n}] {
			regions[o.Region] = n
		}
	}
	return regions
}

// incomplete says whose holds are unknown. The caller holds q.mu.
func (q *inquiry) incomplete(owners *slot.Map) error {
	var errs []error
	for region, n := range q.uncovered(owners) {
		err := fmt.Errorf("no coordinator of region %s has reported the holds of slot %d", region, n)
		for from, p := range q.sources {
			if from.region == region && p.err != nil {
				err = fmt.Errorf("%w (%w)", err, p.err)
			}
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// ask starts the requests that are still needed, and waits up to firstTimeout for them.
func (s *Service) ask(ctx context.Context, q *inquiry) {
	sources := []source{{region: s.Region}}
	for name, r := range s.Regions() {
		for _, address := range r.Admin {
			sources = append(sources, source{name, address})
		}
	}
	ended, started := make(chan struct{}, len(sources)), 0
	q.mu.Lock()
	uncovered := q.uncovered(s.Place.Owners())
	for _, from := range sources {
		p := q.sources[from]
		_, needed := uncovered[from.region]
		if from.region == s.Place.RegionName(q.lost) || p != nil && (p.asking || !needed) {
			continue
		}
		if p == nil {
			p = &progress{timeout: firstTimeout}
			q.sources[from] = p
		}
		p.asking = true
		started++
		go func() {
			s.askOne(ctx, q, from, p)
			ended <- struct{}{}
		}()
	}
	q.mu.Unlock()

	for late := time.After(firstTimeout); started > 0; started-- {
		select {
		case <-ended:
		case <-late:
			return
		}
	}
}

func (s *Service) askOne(ctx context.Context, q *inquiry, from source, p *progress) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	var answer *holdsAnswer
	var err error
	if from.address == "" {
		answer, err = s.holdsHere(ctx, q.lost)
	} else {
		answer, err = s.getHolds(ctx, from.address, s.Place.RegionName(q.lost))
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		err = s.noteAnswer(q, from.region, answer)
	}
	if ctx.Err() != nil {
		p.timeout = min(2*p.timeout, lastTimeout)
	}
	p.err = err
	p.asking = false
}

func (s *Service) getHolds(ctx context.Context, address, origin string) (*holdsAnswer, error) {
	client := *s.Admin
	client.Timeout = 0 // ctx has the limit.
	var a holdsAnswer
	return &a, adminclient.Get(ctx, &client, address+"/v1/region/holds?origin="+origin, holdsBytes, &a)
}

// noteAnswer adds an answer to q. The caller holds q.mu.
//
// An answer counts only if its coordinator knew the new epochs. Its later tries then go to the new home and wait for the promotion,
// so the answer stays complete however long the other answers take.
func (s *Service) noteAnswer(q *inquiry, region string, a *holdsAnswer) error {
	for n, epoch := range q.slots {
		if a.Slots[n] < epoch {
			return fmt.Errorf("it has not seen the failover of slot %d", n)
		}
	}
	for _, r := range a.Records {
		tx, err := record.Decode(r.Record)
		if err != nil {
			return fmt.Errorf("a record of slot %d: %w", r.Slot, err)
		}
		if tx.State.Phase.Commit() && slices.ContainsFunc(tx.State.Branches, provesDecision) {
			calls, _ := s.Applier.Posts(tx, r.Slot, s.Region) // An unregistered participant has no holds either.
			q.confirming = append(q.confirming, slices.DeleteFunc(calls, func(c *engine.Call) bool { return q.slots[c.AccountSlot] == 0 })...)
		}
		for _, c := range s.Applier.Holds(tx, r.Slot, func(n int) bool { return q.slots[n] != 0 }) {
			if key := (branchKey{c.Gid, c.Branch}); q.holds[key] == nil || q.holds[key].isUnproven {
				q.holds[key] = &post{call: c, isUnproven: tx.State.Phase == txn.PhasePrepared}
			}
		}
	}
	ends, dep := q.otherEnds, s.Place.Deployment()
	if region == s.Region {
		ends = q.ownEnds
	}
	origin := dep.Index(region)
	for n, seq := range a.Heads {
		if n < 0 || n >= slot.Count {
			return fmt.Errorf("it reports slot %d of %d", n, slot.Count)
		}
		ends[chain{origin, n}] = max(ends[chain{origin, n}], seq)
	}
	for _, n := range a.Held {
		q.covered[chain{origin, n}] = true
	}
	return nil
}

// provesDecision reports whether a branch's confirm was answered or repeated. Both follow a durable decision, whereas the first
// attempt is counted before it.
func provesDecision(b txn.Branch) bool {
	return b.Two.Attempts > 1 || b.Two.Attempts == 1 && b.Two.Status == txn.OpDone
}
