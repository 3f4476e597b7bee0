package accountread

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file lets a read wait for accounts that are between two homes, as a transaction waits for its slot.
// Under --survive region slots move without an operator, so a move must not fail requests.

const (
	// MoveWait is several times the pause of a handover's batch.
	MoveWait = 5 * time.Second
	movePoll = 100 * time.Millisecond
	// replyTime is left of a caller's deadline, so that it gets the values that could be read.
	replyTime = 500 * time.Millisecond
)

var errArriving = errors.New("still arriving; repeat the request")

// reading is one attempt of a read.
type reading struct {
	participant *registry.Participant
	owners      *slot.Map
	values      []*apipb.AccountValue
	answers     map[string]*homeAnswer // by region
	// isArriving means that a search has found a database that has yet to adopt a slot.
	isArriving bool
	// unconfirmed says why the values may come from a deposed region.
	unconfirmed error
}

// endOfWaiting returns when a read that begins now stops waiting.
func (s *Server) endOfWaiting(ctx context.Context) time.Time {
	end := time.Now().Add(s.MoveWait)
	if deadline, isLimited := ctx.Deadline(); isLimited && deadline.Add(-replyTime).Before(end) {
		return deadline.Add(-replyTime)
	}
	return end
}

// readArrived repeats a read while its accounts are moving. It returns the last attempt, without values that may come from a deposed region.
func (s *Server) readArrived(ctx context.Context, in *apipb.ReadRequest, participant *registry.Participant, end time.Time) reading {
	r := s.readOnce(ctx, in, participant)
	if r.unconfirmed != nil && survival.EpochSum(s.Owners()) > survival.EpochSum(r.owners) { // The accounts may have a new home.
		r = s.readOnce(ctx, in, participant)
	}
	arrived := map[int]bool{}
	for time.Now().Before(end) && s.wasMoving(ctx, &r, arrived) && delay.Wait(ctx, movePoll) {
		r = s.readOnce(ctx, in, participant)
	}
	if r.unconfirmed != nil {
		for _, v := range r.values {
			v.Value, v.Error = nil, r.unconfirmed.Error()
		}
	}
	return r
}

// wasMoving reports whether a move explains why a reading is incomplete. arrived has the slots that were at home before it.
func (s *Server) wasMoving(ctx context.Context, r *reading, arrived map[int]bool) bool {
	if r.isArriving || errors.Is(r.unconfirmed, place.ErrMoved) {
		return true
	}
	return r.unconfirmed == nil && slices.ContainsFunc(r.values, func(v *apipb.AccountValue) bool {
		isUnexplained := len(v.Value) == 0 && v.Error == ""
		return v.Survives && isUnexplained && s.mayHaveLackedHome(ctx, r.participant, v, arrived)
	})
}

// mayHaveLackedHome tells an account that was moving from one that its participant does not know. Neither has a value.
func (s *Server) mayHaveLackedHome(ctx context.Context, participant *registry.Participant, v *apipb.AccountValue, arrived map[int]bool) bool {
	n := slot.Of(v.Account)
	owner := s.Owners()[n]
	if owner.Status != slot.Active || int64(owner.Epoch) != v.Epoch {
		return true
	}
	endpoint := participant.DatabaseOf(n).Endpoints[v.Region]
	if !participant.Movable() || arrived[n] || s.isKnownHome(endpoint, n, owner.Epoch) {
		return false
	}
	homes, err, _ := s.homeReads.Do(endpoint, func() (any, error) { return s.readHomes(context.WithoutCancel(ctx), endpoint) })
	if err != nil {
		return false // The caller gets no value, and repeats the read.
	}
	s.adopted.Store(endpoint, homes)
	arrived[n] = homes.(*homeEpochs)[n] != 0
	return true // Even a home is read once more, because it may have adopted the slot since the read.
}

func (s *Server) isKnownHome(endpoint string, n int, since slot.Epoch) bool {
	known, ok := s.adopted.Load(endpoint)
	return ok && known.(*homeEpochs)[n] >= since
}
