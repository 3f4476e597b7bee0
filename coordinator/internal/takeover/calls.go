package takeover

import (
	"cmp"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// The bounds of a page of calls. A page that a participant cannot answer in time would fail again, so the next one is smaller.
const (
	largestPage  = 512
	smallestPage = 32
)

// pagesInFlight lets one page queue at the participant while it works on another.
const pagesInFlight = 2

// A call of a backlog queues behind the others. It gets its timeout once more for every callsPerTimeout calls, up to maxTimeouts in all.
const (
	callsPerTimeout = 256
	maxTimeouts     = 4
)

func (s *Service) nextPage() int { return cmp.Or(int(s.pageSize.Load()), largestPage) }

// call makes those of the calls that are not done, page by page, and waits for their answers.
func (s *Service) call(owed []*post) {
	var all sync.WaitGroup
	room := make(chan struct{}, pagesInFlight)
	timeouts := min(1+len(owed)/callsPerTimeout, maxTimeouts)
	for len(owed) > 0 {
		room <- struct{}{}
		var page []*post
		size := s.nextPage()
		for ; len(owed) > 0 && len(page) < size; owed = owed[1:] {
			p := owed[0]
			p.done = p.done || p.applied != nil && p.applied()
			if !p.done && !p.mayBeVoid {
				page = append(page, p)
			}
		}
		all.Go(func() {
			switch unanswered := s.callPage(page, timeouts); {
			case unanswered > len(page)/2:
				s.pageSize.Store(int64(max(size/2, smallestPage)))
			case unanswered == 0 && len(page) == size && !page[0].deferred:
				s.pageSize.CompareAndSwap(int64(size), int64(min(size+size/2, largestPage)))
			}
			<-room
		})
	}
	all.Wait()
}

// callPage does not count calls that were not sent. They say nothing about the size of the page.
func (s *Service) callPage(page []*post, timeouts int) (unanswered int) {
	var all sync.WaitGroup
	for _, p := range page {
		all.Add(1)
		p.sent = true
		call := *p.call
		call.Timeout *= time.Duration(timeouts)
		s.Invoker.Start(&call, func(r engine.CallResult) {
			p.done = r.Outcome == txn.Done
			p.refused = r.Outcome == txn.Refused
			p.deferred = r.Outcome == txn.Deferred
			p.said = r.Text
			all.Done()
		})
	}
	all.Wait() // The invoker ends its calls with the process.
	for _, p := range page {
		if !p.done && !p.refused && !p.deferred {
			unanswered++
		}
	}
	return unanswered
}
