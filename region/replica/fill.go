package replica

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// hedgeAfter is how long the origin is waited for before the other regions are asked too.
const hedgeAfter = 500 * time.Millisecond

// fill asks for the events of an origin's chain that follow a number: the origin, and if it says nothing for a while, does not
// have them, or has not been heard of lately, all other regions side by side. The first that has any is taken.
func (s *Service) fill(ctx context.Context, o *origin, n int, after uint64) ([]record.Event, error) {
	events, err := s.fillFrom(ctx, o.peer.Index, o, n, after)
	s.gaps.note(o.peer.Index, n, after, err)
	return events, err
}

// fillFrom is fill of the chain of an index; first is asked first, nil: all other regions at once.
func (s *Service) fillFrom(ctx context.Context, index int, first *origin, n int, after uint64) ([]record.Event, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type said struct {
		events []record.Event
		err    error
		region string
	}
	origins := s.allOrigins()
	answers := make(chan said, len(origins)+1)
	ask := func(from *origin) {
		a := said{region: from.peer.Name}
		a.events, a.err = s.eventsAt(ctx, from, index, n, after, fillEvents)
		answers <- a
	}
	waiting, others := 0, false
	askOthers := func() {
		if others {
			return
		}
		others = true
		for _, other := range origins {
			if other != first && !other.removed.Load() {
				waiting++
				go ask(other)
			}
		}
	}
	patience := time.Duration(0)
	if first != nil {
		go ask(first)
		waiting, patience = 1, first.patience()
	} else {
		askOthers()
	}
	hedge := time.NewTimer(patience)
	defer hedge.Stop()
	var errs []error
	var someLack, someMayHave bool
	for waiting > 0 {
		select {
		case a := <-answers:
			waiting--
			if a.err == nil {
				return a.events, nil
			}
			errs = append(errs, a.err)
			if errors.Is(a.err, errGone) || errors.Is(a.err, errAbsent) {
				someLack = true
			} else if s.cfg.NotCurrent == nil || !slices.Contains(s.cfg.NotCurrent(), a.region) {
				someMayHave = true
			}
			askOthers()
		case <-hedge.C:
			askOthers()
		}
	}
	if someLack && !someMayHave {
		errs = append(errs, errNotKept)
	}
	return nil, errors.Join(errs...)
}

// eventsAt returns at least one of the events that follow a number in one region's journal.
func (s *Service) eventsAt(ctx context.Context, from *origin, index, n int, after uint64, limit int) ([]record.Event, error) {
	q := url.Values{"origin": {strconv.Itoa(index)}, "slot": {strconv.Itoa(n)}, "after": {strconv.FormatUint(after, 10)}, "limit": {strconv.Itoa(limit)}}
	body, err := s.get(ctx, from, "/v1/region/events?"+q.Encode())
	if err != nil {
		return nil, err
	}
	events, err := decodeEvents(body)
	if err == nil && len(events) == 0 {
		err = fmt.Errorf("the journal of region %s %w %d", from.peer.Name, errAbsent, after+1)
	}
	return events, err
}

// patience is how long a region is waited for before others are asked: not at all where it was not heard of lately.
func (o *origin) patience() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.heard) > quiet {
		return 0
	}
	return hedgeAfter
}
