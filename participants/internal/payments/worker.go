package payments

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jobs"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
)

const (
	workerTick = 250 * time.Millisecond
	maxVisits  = 4 * tasks.MaxPerLane // in one tick
	maxBackoff = 30 * time.Second
)

// backoff spaces the visits to a document that stays due without changing.
type backoff struct {
	updatedMS int64
	pause     time.Duration
	next      time.Time
}

// Run continues the open payments and notifications whose home is this region, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { s.repeat(ctx, "probing the channels", s.gateway.ProbeChannels) })
	loops.Go(func() { s.repeat(ctx, "evaluating the rules", s.checkRules) })
	if s.Balances != nil {
		loops.Go(func() { s.repeat(ctx, "booking", s.books.BookOnce) })
		loops.Go(func() { s.repeat(ctx, "checking the outboxes", s.books.RelistOnce) })
		loops.Go(func() { s.repeat(ctx, "checking the lists", s.checkListings) })
		loops.Go(func() { s.repeat(ctx, "completing older data", (&upgrader{service: s}).step) })
		loops.Go(func() { s.repeat(ctx, "day end", s.dayEnd.EndDueDay) })
		loops.Go(func() { s.repeat(ctx, "storing the day's totals", s.closeYesterday) })
	}
	var waits map[string]backoff
	for ticks := time.Tick(workerTick); ; {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
		s.Keyset.Refresh() // An idle process must log a new key too.
		var err error
		if waits, err = s.startDue(ctx, waits); err != nil && ctx.Err() == nil {
			s.Log.Warn("could not list the open payments; retrying", "err", err)
		}
		s.participant.ReportJob("listing the open payments", err)
	}
}

// closeYesterday waits for the data format that has reports.
func (s *Service) closeYesterday(ctx context.Context) (time.Duration, error) {
	started, isJoined := s.joinedAt()
	if !isJoined || !s.audited.Load() {
		return time.Minute, nil
	}
	return s.reports.CloseYesterday(ctx, started)
}

// repeat runs a step, which returns the pause before the next, until ctx ends.
func (s *Service) repeat(ctx context.Context, name string, step func(context.Context) (time.Duration, error)) {
	reported := ""
	jobs.Repeat(ctx, step, func(err error) {
		if err != nil && err.Error() != reported && ctx.Err() == nil {
			s.Log.Warn(name+" did not complete; retrying", "err", err)
		}
		reported = fmt.Sprint(err)
		s.participant.ReportJob(name, err)
		s.metrics.noteJob(name, err)
	})
}

func (s *Service) startDue(ctx context.Context, before map[string]backoff) (map[string]backoff, error) {
	now := s.store.Now()
	due, err := s.store.Due(ctx, now.UnixMilli())
	if err != nil {
		return before, err
	}
	busyUntil := now.Add(-s.gateway.StepTime()).UnixMilli()
	waits := map[string]backoff{}
	var ready []string
	for account, updatedMS := range due {
		wait := before[account]
		if wait.updatedMS != updatedMS {
			wait = backoff{updatedMS: updatedMS, pause: time.Second}
		}
		if !now.Before(wait.next) && (updatedMS <= busyUntil || messages.LaneOf(account) != "") && len(ready) < maxVisits && s.tasks.Admits(account) {
			ready = append(ready, account)
		}
		waits[account] = wait
	}
	found, err := s.store.LocalAll(ctx, ready)
	for account, local := range found {
		if !s.tasks.Admits(account) {
			continue
		}
		wait := waits[account]
		wait.next, wait.pause = now.Add(wait.pause), min(wait.pause*3/2, maxBackoff)
		waits[account] = wait
		err = cmp.Or(err, local.Err)
		if local.Home && local.State.DueMS > 0 {
			s.tasks.Start(ctx, account, func(ctx context.Context) error { return s.visit(ctx, account, local.State) })
		}
	}
	return waits, err
}

// visit does the work that is due on one document.
func (s *Service) visit(ctx context.Context, account string, a store.Account) error {
	switch kind, _, _ := store.Split(account); kind {
	case store.KindSettlement:
		return s.books.NotifySettlement(ctx, account, a)
	case store.KindAdoption:
		return s.books.ContinueAdoption(ctx, account, a)
	case store.KindDelivery:
		return s.messages.DeliverBatch(ctx, account, a)
	}
	return s.gateway.Continue(ctx, a)
}

// Wait returns when the running tasks have ended, or when ctx does. Call it after Run and the handlers have returned.
func (s *Service) Wait(ctx context.Context) { s.tasks.Wait(ctx) }
