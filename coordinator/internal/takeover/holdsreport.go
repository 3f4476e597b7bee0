package takeover

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports the holds that this coordinator's transactions have on a failed region's accounts.

// holdsAnswer is what a coordinator knows of its region's transactions after the loss of another one.
type holdsAnswer struct {
	// Slots are those that were taken from the lost region, with their epochs as this coordinator knows them: no try of its goes
	// to an earlier home.
	Slots map[int]slot.Epoch `json:"slots"`
	// Held are the slots that it drives and has loaded. The finishes of these chains up to Heads are not among Records.
	Held  []int          `json:"held"`
	Heads map[int]uint64 `json:"heads"`
	// Records of transactions that are not finished, or whose finish is not published or not applied there, with branches at those
	// slots.
	Records []heldRecord `json:"records"`
}

type heldRecord struct {
	Slot   int    `json:"slot"`
	Record []byte `json:"record"`
}

// ServeHolds answers GET /v1/region/holds?origin=REGION with a holdsAnswer.
func (s *Service) ServeHolds(w http.ResponseWriter, r *http.Request) {
	dep := s.Place.Deployment()
	lost := dep.Index(r.URL.Query().Get("origin"))
	if lost == 0 {
		http.Error(w, fmt.Sprintf("origin: %q is not one of %v", r.URL.Query().Get("origin"), dep.Regions), http.StatusBadRequest)
		return
	}
	out, err := s.holdsHere(r.Context(), lost)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // the caller has left, then
}

// holdsHere is the holdsAnswer of this process.
func (s *Service) holdsHere(ctx context.Context, lost int) (*holdsAnswer, error) {
	owners := s.Place.Owners()
	if owners == nil {
		return nil, fmt.Errorf("the slots' owners are not known yet")
	}
	out := &holdsAnswer{Slots: takenFrom(owners, lost), Held: []int{}, Heads: map[int]uint64{}}
	in := func(n int) bool { _, ok := out.Slots[n]; return ok }
	add := func(st *txn.State) error {
		tx := &record.Tx{State: *st}
		n := slot.Of(string(st.Gid))
		if len(s.Applier.Holds(tx, n, in)) == 0 {
			return nil
		}
		raw, err := tx.Encode()
		out.Records = append(out.Records, heldRecord{n, raw})
		return err
	}
	// First what is live, then what has left memory since: nothing is in between.
	var live []engine.Reply
	if err := s.Runner.Ask(ctx, func(c *engine.Core, _ int64) {
		out.Held = append(out.Held, c.Ready()...)
		c.EachExceptWaiting(func(r engine.Reply) {
			if r.State.Mode == txn.ModeTCC {
				live = append(live, r)
			}
		})
	}); err != nil {
		return nil, err
	}
	for i := range live {
		if err := add(&live[i].State); err != nil {
			return nil, err
		}
	}
	own := s.Place.Index()
	starting := s.Replica.Starting() // Read first, so that a slot that starts meanwhile is covered either way.
	s.Replica.Ends(func(origin, n int, seq uint64) {
		if origin == own {
			out.Heads[n] = seq
		}
	})
	chains := s.unapplied(own, out.Heads)
	for _, n := range starting {
		if slices.Contains(out.Held, n) {
			chains[n] = s.Applier.Have(own, n)
		}
	}
	var spans []journal.Span
	for n, have := range chains {
		spans = append(spans, journal.Span{Origin: own, Slot: n, After: have, Last: math.MaxInt64})
	}
	return out, s.Journal.EachFinished(ctx, spans, func(_ journal.Span, finished []*record.Tx) error {
		for _, tx := range finished {
			if err := add(&tx.State); err != nil {
				return err
			}
		}
		return nil
	})
}

// unapplied gives the own region's chains whose finishes may not all be applied to the copies here, with how far they are: those
// that are published further, and those of which the journal has more than is published. The regions that are published to
// have applied what they have heard of, or wait for it.
func (s *Service) unapplied(own int, heads map[int]uint64) map[int]uint64 {
	out := map[int]uint64{}
	for n, seq := range heads {
		if have := s.Applier.Have(own, n); have < seq {
			out[n] = have
		}
	}
	for _, h := range s.Replica.Behind() {
		if _, also := out[h.Slot]; !also {
			out[h.Slot] = h.Head.Seq
		}
	}
	return out
}
