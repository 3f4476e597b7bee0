package balance

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file keeps each payer's recent payments at a merchant, for the risk rules of all methods. A write replaces the version that
// it read, so concurrent payments see each other. It is regional, like a balance payment, and a failover can lose the latest ones.

const (
	// maxUsesPerWrite keeps a transaction within the default payload limit.
	maxUsesPerWrite = 64
	// maxUseDelay is how long a write waits for others while an earlier one is running.
	maxUseDelay = 100 * time.Millisecond
)

// Uses is a payer's history at a merchant.
type Uses struct {
	service *Service
	id      string
	// prefetched is the history as the payment has read it with its other accounts, or nil.
	prefetched *core.Snapshot
}

// Uses reads nothing yet.
func (s *Service) Uses(merchant, payer string) Uses {
	return Uses{service: s, id: core.AccountID(core.KindUses, core.Digest(payer), merchant)}
}

// usesToRead returns the history that a payment should read with its other accounts, or "" if the rules have not needed one lately.
func (s *Service) usesToRead(in payment.Request) string {
	if time.Now().Unix() > s.useWrites.lastSecond.Load()+1 {
		return ""
	}
	return s.Uses(in.Merchant, in.Buyer).id
}

// Update replaces the history. edit can run several times, and gets "" for a new payer.
func (u Uses) Update(ctx context.Context, edit func(string) (string, error)) error {
	s, id := u.service, u.id
	s.useWrites.lastSecond.Store(time.Now().Unix())
	for attempt := 0; ; attempt++ {
		found, err := u.read(ctx)
		if err != nil {
			return err
		}
		u.prefetched = nil
		data, err := edit(found.History().Data)
		if err != nil || data == found.History().Data {
			return err
		}
		if found.Holds == 0 {
			write := core.BranchCall{Branch: core.BranchUses, Posting: core.Posting{Account: id, Uses: &core.Uses{Version: found.History().Version + 1, Data: data}}}
			group := found.Region
			if attempt > 0 { // A payer in contention must not abort the others' writes again.
				group = id
			}
			if w := s.sendUses(group, write); w.committed || w.err != nil {
				return w.err
			}
		}
		if !delay.Wait(ctx, rand.N(10*time.Millisecond<<min(attempt, 5))) {
			return core.InDoubtProblem("other payments keep changing the payer's history")
		}
	}
}

func (u Uses) read(ctx context.Context) (core.Snapshot, error) {
	if u.prefetched != nil {
		return *u.prefetched, asProblem(u.prefetched.Stale, u.id)
	}
	return u.service.readAtItsHome(ctx, u.id)
}

// useWrites merges concurrent writes into shared transactions.
type useWrites struct {
	lastSecond atomic.Int64 // of an Update

	mu      sync.Mutex
	running int
	filling map[string]*useWrite // by group
}

type useWrite struct {
	steps     []core.BranchCall
	done      chan struct{}
	committed bool
	err       error
}

// sendUses returns the ended transaction that carried a write.
func (s *Service) sendUses(group string, write core.BranchCall) *useWrite {
	all := &s.useWrites
	w, first, busy := all.add(group, write)
	if !first {
		<-w.done
		return w
	}
	if busy {
		time.Sleep(maxUseDelay)
	}
	all.seal(group, w)
	defer all.end(w)
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	tx := newTransaction(s.name, w.steps...)
	tx.Labels = map[string]string{"lockstep.prompt": "true"} // The payer's next payment waits for the confirm.
	state, err := s.coordinator.Execute(ctx, tx, client.Decided)
	if err != nil {
		w.err = coordinatorProblem("", err)
	}
	w.committed = state.Committed()
	return w
}

func (all *useWrites) add(group string, write core.BranchCall) (w *useWrite, first, busy bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	w = all.filling[group]
	first = w == nil || len(w.steps) == maxUsesPerWrite || slices.ContainsFunc(w.steps, func(s core.BranchCall) bool { return s.Account == write.Account })
	if first {
		if all.filling == nil {
			all.filling = map[string]*useWrite{}
		}
		w = &useWrite{done: make(chan struct{})}
		all.filling[group] = w
		all.running++
	}
	w.steps = append(w.steps, write)
	return w, first, all.running > 1
}

func (all *useWrites) seal(group string, w *useWrite) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.filling[group] == w {
		delete(all.filling, group)
	}
}

func (all *useWrites) end(w *useWrite) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.running--
	close(w.done)
}
