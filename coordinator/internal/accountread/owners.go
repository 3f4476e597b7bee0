package accountread

import (
	"context"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file asks the owners of some transactions whether they have decided.

// questionsAtOnce bounds one read's concurrent questions.
const questionsAtOnce = 64

// ownerAnswer has either a transaction's state or an error.
type ownerAnswer struct {
	state *txn.State
	err   error
}

// askOwners returns an answer for each gid. Asking also makes an owner send a commit's deferred confirms.
//
// A deposed owner may call a transaction undecided or unknown after its successor has committed it. Such an answer therefore counts
// only if the arbiter afterwards still has the epoch that the slot had before the question. A decision needs no such proof.
func (s *Server) askOwners(ctx context.Context, gids []string) map[string]ownerAnswer {
	if len(gids) == 0 {
		return nil
	}
	slices.Sort(gids)
	gids = slices.Compact(gids)
	owners := s.Owners()
	answers := s.askEach(ctx, gids)

	var undecided []string
	var slots []int
	for gid, answer := range answers {
		if answer.err == nil && !answer.state.Phase.Decided() {
			undecided = append(undecided, gid)
			slots = append(slots, slot.Of(gid))
		}
	}
	if len(undecided) == 0 {
		return answers
	}
	slices.Sort(slots)
	if doubt := s.ConfirmOwners(ctx, owners, slices.Compact(slots)...); doubt != nil {
		for _, gid := range undecided {
			answers[gid] = ownerAnswer{err: doubt}
		}
	}
	return answers
}

func (s *Server) askEach(ctx context.Context, gids []string) map[string]ownerAnswer {
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	answers := make(map[string]ownerAnswer, len(gids))
	var mu sync.Mutex
	var questions sync.WaitGroup
	turns := make(chan struct{}, questionsAtOnce)
	for _, gid := range gids {
		turns <- struct{}{}
		questions.Go(func() {
			reply, err := s.Do(ctx, engine.Request{Gid: txn.Gid(gid), Want: engine.WantAccepted})
			<-turns
			mu.Lock()
			defer mu.Unlock()
			answers[gid] = ownerAnswer{state: &reply.State, err: err}
		})
	}
	questions.Wait()
	return answers
}
