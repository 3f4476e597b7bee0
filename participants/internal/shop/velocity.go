package shop

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// This file keeps each payer's recent payments at a merchant, for the risk rules of all methods. A write replaces the version that
// it read, so concurrent payments see each other. It is regional, like a balance payment, and a failover can lose the latest ones.

const (
	branchUses = "uses/write"
	// maxUsesPerWrite keeps a transaction within the default payload limit.
	maxUsesPerWrite = 64
	// maxUseDelay is how long a write waits for others while an earlier one is running.
	maxUseDelay = 50 * time.Millisecond
)

type uses struct {
	Version int64  `json:"version"`
	Data    string `json:"data"`
}

func (a account) uses() uses { return *cmp.Or(a.Uses, &uses{}) }

// writeUses commutes: the greatest version and data win.
var writeUses = locking(func(a account, p posting) error {
	if p.Uses == nil || a.Holds > 0 || p.Uses.Version != a.uses().Version+1 {
		return errBusy
	}
	return nil
}, func(a *account, p posting) {
	if old := a.uses(); cmp.Or(cmp.Compare(p.Uses.Version, old.Version), cmp.Compare(p.Uses.Data, old.Data)) > 0 {
		a.Uses = p.Uses
	}
})

// UpdateUses replaces a payer's history at a merchant. edit can run several times, and gets "" for a new payer.
func (s *Service) UpdateUses(ctx context.Context, merchant, payer string, edit func(string) (string, error)) error {
	id := accountID(kindUses, digest(payer), merchant)
	for attempt := 0; ; attempt++ {
		found, err := s.readAtItsHome(ctx, id)
		if err != nil {
			return err
		}
		data, err := edit(found.uses().Data)
		if err != nil || data == found.uses().Data {
			return err
		}
		if found.Holds == 0 {
			write := step{branchUses, posting{Account: id, Uses: &uses{found.uses().Version + 1, data}}}
			group := found.region
			if attempt > 0 { // A payer in contention must not abort the others' writes again.
				group = id
			}
			if w := s.sendUses(group, write); w.committed || w.err != nil {
				return w.err
			}
		}
		select {
		case <-time.After(rand.N(10 * time.Millisecond << min(attempt, 5))):
		case <-ctx.Done():
			return inDoubt("other payments keep changing the payer's history")
		}
	}
}

// useWrites merges concurrent writes into shared transactions.
type useWrites struct {
	mu      sync.Mutex
	running int
	filling map[string]*useWrite // by group
}

type useWrite struct {
	steps     []step
	done      chan struct{}
	committed bool
	err       error
}

// sendUses returns the ended transaction that carried a write.
func (s *Service) sendUses(group string, write step) *useWrite {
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
	state, err := s.coordinator.Execute(ctx, newTransaction(s.name, w.steps...), client.Decided)
	if err != nil {
		w.err = coordinatorProblem("", err)
	}
	w.committed = state.Committed()
	return w
}

func (all *useWrites) add(group string, write step) (w *useWrite, first, busy bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	w = all.filling[group]
	first = w == nil || len(w.steps) == maxUsesPerWrite || slices.ContainsFunc(w.steps, func(s step) bool { return s.Account == write.Account })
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
