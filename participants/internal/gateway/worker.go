package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

const (
	workerTick = 250 * time.Millisecond
	// maxTasks limits the background work of each lane. Tasks that requests start count towards it, but are never refused.
	maxTasks    = 64
	maxVisits   = 4 * maxTasks // in one tick
	taskTimeout = 2 * time.Minute
	maxBackoff  = 30 * time.Second
)

// tasks are the documents that this process is working on.
type tasks struct {
	mu      sync.Mutex
	running map[string]int // by account
	lanes   map[string]int // running tasks by lane
	all     sync.WaitGroup
}

// start runs f even after ctx ends, so that a client that disconnects does not cut off a channel call.
func (s *Service) start(ctx context.Context, account string, f func(context.Context) error) <-chan struct{} {
	done, t := make(chan struct{}), &s.tasks
	t.count(account, 1)
	t.all.Go(func() {
		defer close(done)
		defer t.count(account, -1)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), taskTimeout)
		defer cancel()
		if err := f(ctx); err != nil {
			s.Log.Warn("a step did not complete; it will be retried", "account", account, "err", err)
		}
	})
	return done
}

func (t *tasks) count(account string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running == nil {
		t.running, t.lanes = map[string]int{}, map[string]int{}
	}
	t.lanes[laneOf(account)] += n
	if t.running[account] += n; t.running[account] == 0 {
		delete(t.running, account)
	}
}

func (t *tasks) admits(account string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running[account] == 0 && t.lanes[laneOf(account)] < maxTasks
}

// laneOf separates the tasks of each receiver of messages from the others and from payments, so a failing one delays only itself.
func laneOf(account string) string {
	kind, name, merchant := store.Split(account)
	if kind != kindDelivery {
		return ""
	}
	if _, to, _ := strings.Cut(name, "."); to != toMerchant {
		return to
	}
	return toMerchant + " " + merchant
}

// Wait returns when the running tasks have ended, or when ctx does. Call it after Run and the handlers have returned.
// An interrupted task is safe: another process continues it.
func (s *Service) Wait(ctx context.Context) {
	done := make(chan struct{})
	go func() { s.tasks.all.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// backoff spaces the visits to a document that stays due without changing.
type backoff struct {
	updatedMS int64
	pause     time.Duration
	next      time.Time
}

// Run continues the open payments and notifications whose home is this region, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	if s.Balances != nil {
		var loops sync.WaitGroup
		defer loops.Wait()
		loops.Go(func() { s.repeat(ctx, "booking", s.bookOnce) })
		loops.Go(func() { s.repeat(ctx, "checking the outboxes", s.relistOnce) })
		loops.Go(func() { s.repeat(ctx, "day end", s.endDueDay) })
	}
	var waits map[string]backoff
	for ticks := time.Tick(workerTick); ; {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
		var err error
		if waits, err = s.startDue(ctx, waits); err != nil && ctx.Err() == nil {
			s.Log.Warn("could not list the open payments; retrying", "err", err)
		}
		s.Participant.ReportJob("listing the open payments", err)
	}
}

// repeat runs a step, which returns the pause before the next, until ctx ends.
func (s *Service) repeat(ctx context.Context, name string, step func(context.Context) (time.Duration, error)) {
	for reported := ""; ; {
		pause, err := step(ctx)
		if err != nil && err.Error() != reported && ctx.Err() == nil {
			s.Log.Warn(name+" did not complete; retrying", "err", err)
		}
		reported = fmt.Sprint(err)
		s.Participant.ReportJob(name, err)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) startDue(ctx context.Context, before map[string]backoff) (map[string]backoff, error) {
	now := s.now()
	due, err := s.store.Due(ctx, now.UnixMilli())
	if err != nil {
		return before, err
	}
	// Under load a step takes longer than resumeAfter. Joining in would only make it conflict.
	busyUntil := now.Add(-min(4*time.Duration(s.commitTime.Load()), takeoverMargin)).UnixMilli()
	waits := map[string]backoff{}
	var ready []string
	for account, updatedMS := range due {
		wait := before[account]
		if wait.updatedMS != updatedMS {
			wait = backoff{updatedMS: updatedMS, pause: time.Second}
		}
		if !now.Before(wait.next) && (updatedMS <= busyUntil || laneOf(account) != "") && len(ready) < maxVisits && s.tasks.admits(account) {
			ready = append(ready, account)
		}
		waits[account] = wait
	}
	found, err := s.store.LocalAll(ctx, ready)
	for account, local := range found {
		if !s.tasks.admits(account) {
			continue
		}
		wait := waits[account]
		wait.next, wait.pause = now.Add(wait.pause), min(wait.pause*3/2, maxBackoff)
		waits[account] = wait
		err = cmp.Or(err, local.Err)
		if local.Home && local.State.DueMS > 0 {
			s.start(ctx, account, func(ctx context.Context) error { return s.visit(ctx, account, local.State) })
		}
	}
	return waits, err
}

// visit does the work that is due on one document.
func (s *Service) visit(ctx context.Context, account string, a store.Account) error {
	switch kind, _, _ := store.Split(account); kind {
	case kindSettlement:
		return s.notifySettlement(ctx, account, a)
	case kindDelivery:
		return s.deliverBatch(ctx, account, a)
	case kindAdoption:
		return s.continueAdoption(ctx, account, a)
	}
	p, err := decode[*payment](a)
	if err != nil {
		return err
	}
	sent, err := s.deliver(ctx, p.Notices)
	if len(sent) > 0 {
		_, _, updateErr := s.updatePayment(ctx, p.ID, func(p *payment) (books.Counters, error) { p.Notices.merge(sent); return nil, nil })
		err = errors.Join(err, updateErr)
	}
	_, driveErr := s.drive(ctx, p, true)
	return errors.Join(err, driveErr)
}
