package branch

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"path"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// Inspectable is what a reconciler may ask of a participant's books. Its answers are the participant's own JSON. What has a db only reads it
// (barrier.Reading).
type Inspectable interface {
	// Inspect says what the books have of branches, of each in its place.
	Inspect(ctx context.Context, db *sql.DB, branches []barrier.BranchKey) ([]json.RawMessage, error)
	// Check lists what is wrong in the books by themselves.
	Check(ctx context.Context, db *sql.DB) (json.RawMessage, error)
	// Mend sets one thing right that Check has listed, from what the books have elsewhere; it says what was and what is.
	Mend(ctx context.Context, tx *sql.Tx, fault json.RawMessage) (json.RawMessage, error)
}

// Foreseeing is an Inspectable that reads long for a repair.
type Foreseeing interface {
	// Foresee runs before Mend, in the same local transaction, and without the locks that payments wait for. It gives the fault for Mend, with
	// what it has read.
	Foresee(ctx context.Context, tx *sql.Tx, fault json.RawMessage) (json.RawMessage, error)
	// ForeseeEffect runs alike before a branch's lost effect is done again, a try's or a confirm's, whose confirm does legs. What it gives is the
	// call's Foreseen.
	ForeseeEffect(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, op string, legs []Held) (any, error)
}

// OneByOne is an Inspectable whose repairs run one at a time.
type OneByOne interface {
	// BeginRepair waits for other repairs, before tx has any lock that payments wait for; EndRepair is the last of tx before its commit.
	BeginRepair(ctx context.Context, tx *sql.Tx) error
	EndRepair(ctx context.Context, tx *sql.Tx) error
}

// Posting is an Inspectable that knows whether all that was confirmed is posted.
type Posting interface {
	// Unposted lists TCC branches that have a confirm's row in a barrier's table, and that the books have not posted, by gid and branch
	// from behind one on. Where participants share the table, others' are among them.
	Unposted(ctx context.Context, db *sql.DB, table string, after barrier.BranchKey) ([]barrier.BranchKey, error)
	// Unheld lists alike TCC branches that have a try's row and neither a confirm's nor a cancel's, and that the books have nothing of.
	Unheld(ctx context.Context, db *sql.DB, table string, after barrier.BranchKey) ([]barrier.BranchKey, error)
}

// Inspected is what a participant has of one branch.
type Inspected struct {
	barrier.BranchKey
	// Ops are the barrier's rows: the op, and the op that wrote it (a cancel's tombstone stands as try by cancel).
	Ops map[string]string `json:"ops"`
	// Forgotten: there are none, and there may have been before they were cleaned.
	Forgotten bool `json:"forgotten,omitempty"`
	// KeptSinceMillis is set if there are none, and the gid has no time. Rows written before this Unix time may have been deleted by age.
	KeptSinceMillis int64 `json:"kept_since_ms,omitempty"`
	// Books is what Inspectable says; absent where the participant's books cannot be asked.
	Books json.RawMessage `json:"books,omitempty"`
	// Slots are those under which an ended branch of replicated accounts is recorded. It is nil for any other branch.
	Slots []int `json:"slots,omitzero"`
	// Unverified means that nothing proves that the account's state includes the branch's entry. It needs the query proof=true.
	Unverified bool `json:"unverified,omitempty"`
	// ChecksRepeats means that the books compare an apply without rows with the account's record. It needs the query proof=true.
	ChecksRepeats bool `json:"checks_repeats,omitempty"`
}

// prover is implemented by replicated accounts.
type prover interface {
	VisitUnverified(ctx context.Context, keys []barrier.BranchKey, visit func(index int)) error
}

// inspectMax bounds the branches of one question.
const inspectMax = 1000

func (p *Participant) mountInspection(mux *http.ServeMux) {
	mux.HandleFunc("POST "+protocol.Inspect, func(w http.ResponseWriter, r *http.Request) {
		var ask []barrier.BranchKey
		err := readJSON(w, r, &ask)
		if err == nil && len(ask) > inspectMax {
			err = fmt.Errorf("%w: %d branches; at most %d are answered", barrier.ErrInvalid, len(ask), inspectMax)
		}
		var out []Inspected
		if err == nil {
			out, err = p.inspect(r.Context(), ask)
		}
		if books, ok := p.movable.(prover); ok && err == nil && r.URL.Query().Has("proof") {
			for i := range out {
				out[i].ChecksRepeats = true
			}
			err = books.VisitUnverified(r.Context(), ask, func(i int) { out[i].Unverified = true })
		}
		p.answer(w, "inspect", out, err)
	})
	mux.HandleFunc("POST "+protocol.Confirmable, p.serveConfirmable)
	p.mountCheck(mux)
	for route, list := range map[string]func(Posting, context.Context, *sql.DB, string, barrier.BranchKey) ([]barrier.BranchKey, error){
		protocol.Unposted: Posting.Unposted, protocol.Unheld: Posting.Unheld,
	} {
		mux.HandleFunc("GET "+route, func(w http.ResponseWriter, r *http.Request) {
			q := r.URL.Query()
			var out []barrier.BranchKey
			books, err := p.posting()
			if err == nil {
				out, err = list(books, r.Context(), barrier.Reading(p.barrier.DB()), p.barrier.Table(), barrier.BranchKey{Gid: q.Get("gid"), Branch: q.Get("branch")})
			}
			p.answer(w, path.Base(route), out, err)
		})
	}
	mux.HandleFunc("GET "+protocol.Cleaned, func(w http.ResponseWriter, r *http.Request) {
		out, err := p.barrier.Cleaned(r.Context())
		p.answer(w, "cleaned", out, err)
	})
}

// posting are books that can say what the barrier proves and they lack.
func (p *Participant) posting() (Posting, error) {
	books, ok := p.movable.(Posting)
	if !ok {
		return nil, fmt.Errorf("%w: this participant cannot say what is not posted or held", barrier.ErrInvalid)
	}
	return books, nil
}

// inspect reads barrier and books of branches. They are read one after the other: a branch that ends in between is shown with
// its older rows and its newer books.
func (p *Participant) inspect(ctx context.Context, ask []barrier.BranchKey) ([]Inspected, error) {
	out, err := inspectBarrier(ctx, p.barrier, ask)
	if err != nil {
		return nil, err
	}
	var slots map[barrier.BranchKey][]int
	if p.allReplicated() {
		if slots, err = p.barrier.SlotsOfEnded(ctx, ask); err != nil {
			return nil, err
		}
	}
	for i, k := range ask {
		out[i].Slots = slots[k]
	}
	books, ok := p.movable.(Inspectable)
	if !ok {
		return out, nil
	}
	have, err := books.Inspect(ctx, barrier.Reading(p.barrier.DB()), ask)
	if err != nil {
		return nil, err
	}
	if len(have) != len(ask) {
		return nil, fmt.Errorf("the books answer %d of %d questions", len(have), len(ask))
	}
	for i := range out {
		out[i].Books = have[i]
		if _, compacts := books.(historyKeeper); compacts && have[i] == nil {
			out[i].Forgotten = true
		}
	}
	return out, nil
}

// inspectable is a barrier that reports its records.
type inspectable interface {
	Ops(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]map[string]string, error)
	Forgotten(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]bool, error)
	KeptSince(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]int64, error)
}

// inspectBarrier reads the rows first, because a cleaner records what it will delete before it does so.
func inspectBarrier(ctx context.Context, b inspectable, ask []barrier.BranchKey) ([]Inspected, error) {
	ops, err := b.Ops(ctx, ask)
	if err != nil {
		return nil, err
	}
	out := make([]Inspected, len(ask))
	var none []barrier.BranchKey
	for i, k := range ask {
		if out[i] = (Inspected{BranchKey: k, Ops: ops[k]}); len(ops[k]) == 0 {
			none = append(none, k)
		}
	}
	if len(none) == 0 {
		return out, nil
	}
	forgotten, err := b.Forgotten(ctx, none)
	if err != nil {
		return nil, err
	}
	keptSince, err := b.KeptSince(ctx, none)
	for i, k := range ask {
		out[i].Forgotten, out[i].KeptSinceMillis = forgotten[k], keptSince[k]
	}
	return out, err
}

func (p *Participant) books() (Inspectable, error) {
	books, ok := p.movable.(Inspectable)
	if !ok {
		return nil, fmt.Errorf("%w: this participant's books cannot be asked", barrier.ErrInvalid)
	}
	return books, nil
}
