package journal

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// ApplyConfig is what an Applier has to know.
type ApplyConfig struct {
	// Own is the index of the journal's region.
	Own int
	// Seals gives all seals of a slot that the arbiter has. It must see what was written before it was called, and is called for
	// several slots at once. nil: there are none.
	Seals func(ctx context.Context, n int) ([]slot.Seal, error)
	// KnownSeals stands in if Seals fails. It reports whether it has all seals that precede an epoch. It may be nil.
	KnownSeals func(n int, epoch slot.Epoch) ([]slot.Seal, bool)
	// Alone has each batch written by itself and at once, in the caller's goroutine: for whoever has no two at a time.
	Alone bool
	// Now is the clock by which the seals of frozen slots are asked for again. Defaults to time.Now.
	Now func() time.Time
}

// Applier writes other regions' events into the journal.
//
// The rules: an event is applied once, in the order of its chain, and only where it continues the chain. The first event of
// an epoch waits until this journal has reached the seal of every earlier epoch of the slot, whoever's it was; so a finish
// never comes before the decision of another origin that it finishes, and a finish without its decision is a
// contradiction. A forced seal bounds its epoch (ADR 9): what comes after it goes to the divergence record and holds nothing
// up; a chain that is past it here is cut before anything else is done with its slot; and of a frozen chain nothing of the
// epoch is judged before its seal is known. What contradicts otherwise stops the chain of (origin, slot), with the event kept as a divergence, and no other
// chain. Rows, watermarks and the offset of a batch are in one SQL transaction in each database.
//
// Several processes may apply the same events at once: the watermarks' rows are locked. Safe for concurrent use.
type Applier struct {
	j     *Journal
	parts []*databaseApplier
}

// databaseApplier is an Applier's work in one database.
type databaseApplier struct {
	// offsetSaved has the time of the last saved offset, by origin and partition.
	offsetSaved sync.Map

	j   *database
	cfg ApplyConfig

	turns turns

	mu    sync.Mutex
	seals [slot.Count]sealsKnown
	// frozen are the chains, by origin and slot, that were found frozen up to an epoch; bound the seals that are kept already.
	frozen map[[2]int]uint64
	bound  map[boundTo]bool
}

// sealsKnown are the seals of a slot as they were read when an event of the epoch had been seen: all below it are there but
// a forced one, which may be written later.
type sealsKnown struct {
	epoch uint64
	seals []slot.Seal
	asked time.Time
}

// askAgain is how often the seals of a frozen slot are asked for.
const askAgain = 200 * time.Millisecond

// Applier makes one. From now on the Journal knows which chains are its own region's.
func (j *database) Applier(cfg ApplyConfig) *databaseApplier {
	j.own.Store(int64(cfg.Own))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &databaseApplier{j: j, cfg: cfg, frozen: map[[2]int]uint64{}, bound: map[boundTo]bool{}}
}

// Poison is a message that is no event, with the slot that its key named.
type Poison struct {
	Slot   int
	Seq    uint64
	Reason string
	Bytes  []byte
}

// Batch is what was read of one origin.
type Batch struct {
	Origin int
	// Events in any order, repeated or not.
	Events []record.Event
	Poison []Poison
	// Part and Offset: where to go on reading, written with the events; Offset below 0: it is not touched.
	Part   int
	Offset int64
}

// Gap says that events between Have and Next are missing; Next is there.
type Gap struct {
	Slot       int
	Have, Next uint64
}

// Stop is a chain that was stopped.
type Stop struct {
	Slot   int
	Seq    uint64
	Reason string
}

// Diverged is an event after a forced seal: it is in the divergence record, and will never be applied.
type Diverged struct {
	Slot  int
	Seq   uint64
	Epoch uint64
	Gid   txn.Gid
}

// Cut is a chain that was taken back to a forced seal, with the events that are in the divergence record now.
type Cut struct {
	Origin, Slot int
	Seal         slot.Seal
	Events       []record.Event
}

// Result is what became of a batch.
type Result struct {
	Applied, Duplicates int
	// Dropped events are of chains that are stopped.
	Dropped int
	Gaps    []Gap
	// Waiting: slots whose next event waits for the seal of another origin, for the seal of a frozen chain, or for the arbiter.
	Waiting []int
	// Unsure is why the arbiter was not heard, nil where it was.
	Unsure error
	// Stopped are the chains that this batch stopped.
	Stopped []Stop
	// Diverged are the batch's events after a forced seal, those included that had diverged before.
	Diverged []Diverged
	// Cuts are chains, also of other origins, that were past a forced seal here.
	Cuts []Cut
	// Again are events that came again with another chain than what is here while the chain is frozen: whether they are past
	// its seal is not known yet. The caller brings them again.
	Again []record.Event
	// Marks are the watermarks of the batch's slots as they are now.
	Marks []Mark
	// DecidedAt are the times (unix ms) of the decisions applied.
	DecidedAt []int64
	// FirstApplied has, by slot, the first event that this batch has applied. It has also applied the rest, up to the slot's mark.
	FirstApplied map[int]uint64
}

func (r *Result) noteApplied(e *record.Event) {
	r.Applied++
	if r.FirstApplied == nil {
		r.FirstApplied = map[int]uint64{}
	}
	r.FirstApplied[e.Slot] = cmp.Or(r.FirstApplied[e.Slot], e.Head.Seq)
}

// Apply writes a batch; calls at once share SQL transactions. On nil everything that Result says is durable; on an error
// nothing or all of it may be, and all may be repeated. What is in Gaps and Waiting was not kept: the caller brings it again.
func (a *databaseApplier) Apply(ctx context.Context, b Batch) (Result, error) {
	w := &applying{a: a, b: &b}
	w.sort()
	unknown, unsure := a.learn(ctx, b.Origin, w.sorted)
	take := a.turns.take
	if a.cfg.Alone {
		take = alone
	}
	if err := take(ctx, w, unknown); err != nil {
		return Result{}, fmt.Errorf("apply %d events of origin %d to the journal at %s: %w", len(b.Events), b.Origin, a.j.where, err)
	}
	a.note(w)
	w.res.Unsure = unsure
	return w.res, nil
}

// note remembers what a batch found of frozen chains and made of bounded ones.
func (a *databaseApplier) note(w *applying) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range w.bound {
		a.bound[b] = true
	}
	for n, m := range w.marks {
		if m.Frozen > 0 {
			a.frozen[[2]int{m.Origin, n}] = m.Frozen
		}
	}
}

// asksAtOnce bounds the questions to the arbiter under way. It may be far away, and a move's slots all come with a new epoch at once:
// asked one after the other, they would hold up the move and every event behind them.
const asksAtOnce = 64

// learn asks for the seals of slots with an epoch that is new, and of frozen ones whose seal is not known. The slots for
// which nobody answers wait.
func (a *databaseApplier) learn(ctx context.Context, origin int, events map[int][]*record.Event) (unknown map[int]bool, unsure error) {
	unknown = map[int]bool{}
	if a.cfg.Seals == nil {
		return unknown, nil
	}
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(asksAtOnce)
	for n, list := range events {
		if len(list) == 0 {
			continue
		}
		high, low := uint64(0), list[0].Epoch
		for _, e := range list {
			high, low = max(high, e.Epoch), min(low, e.Epoch)
		}
		if a.knows(origin, n, low, high) {
			continue
		}
		g.Go(func() error {
			seals, err := a.readSeals(ctx, n, slot.Epoch(high))
			if err == nil {
				a.learned(n, high, seals)
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			unknown[n], unsure = true, err
			return nil
		})
	}
	_ = g.Wait() // it has only nil errors
	return unknown, unsure
}

// readSeals prefers the arbiter, which also knows whether the epoch itself has ended.
// The known seals are as good as an earlier answer of the arbiter, so it does not wait long if it has those.
func (a *databaseApplier) readSeals(ctx context.Context, n int, epoch slot.Epoch) ([]slot.Seal, error) {
	if a.cfg.KnownSeals == nil {
		return a.cfg.Seals(ctx, n)
	}
	known, isKnown := a.cfg.KnownSeals(n, epoch)
	if !isKnown {
		return a.cfg.Seals(ctx, n)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if seals, err := a.cfg.Seals(ctx, n); err == nil {
		return seals, nil
	}
	if learned := a.sealsOf(n); len(learned) > len(known) {
		return learned, nil
	}
	return known, nil
}

// learned keeps the seals of a slot as they were read when an event of epoch high had been seen.
func (a *databaseApplier) learned(n int, high uint64, seals []slot.Seal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	// Seals are never taken back: of two answers the longer is the later.
	if k := &a.seals[n]; k.epoch < high || len(k.seals) < len(seals) {
		k.epoch, k.seals = max(k.epoch, high), seals
	}
	a.seals[n].asked = a.cfg.Now()
}

// knows says that nothing has to be asked for events of epochs from low to high.
func (a *databaseApplier) knows(origin, n int, low, high uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := &a.seals[n]
	if k.epoch < high {
		return false
	}
	frozen := a.frozen[[2]int{origin, n}]
	return low > frozen || sealKnown(k.seals, origin, frozen) || a.cfg.Now().Sub(k.asked) < askAgain
}

func (a *databaseApplier) sealsOf(n int) []slot.Seal {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.seals[n].seals
}

// applying is one batch on its way.
type applying struct {
	a      *databaseApplier
	b      *Batch
	slots  []int
	sorted map[int][]*record.Event // by slot, in order
	events map[int][]*record.Event // those of them that are not past a forced seal
	poison map[int]Poison

	// seals stay the same for one attempt. If one appeared between diverge and held, an event past it would be applied.
	seals   map[int][]slot.Seal
	unknown map[int]bool
	res     Result
	marks   map[int]*Mark
	others  map[int]map[int]uint64 // by slot and origin, where an epoch begins
	earlier map[sealOfSlot]sealState
	rows    map[txn.Gid]*known
	changed []*engine.Row // in the order of arrival
	moved   []record.Event
	parked  []Divergence
	bound   []boundTo
}

// known is a transaction's row as it is here, or as this batch makes it.
type known struct {
	row     engine.Row
	trimmed bool
	queued  bool
}

func (w *applying) sort() {
	w.sorted, w.poison = map[int][]*record.Event{}, map[int]Poison{}
	for i := range w.b.Events {
		e := &w.b.Events[i]
		w.sorted[e.Slot] = append(w.sorted[e.Slot], e)
	}
	for _, p := range w.b.Poison {
		if _, ok := w.poison[p.Slot]; !ok {
			w.poison[p.Slot] = p
		}
		if w.sorted[p.Slot] == nil {
			w.sorted[p.Slot] = []*record.Event{}
		}
	}
	for n, list := range w.sorted {
		w.slots = append(w.slots, n)
		slices.SortStableFunc(list, func(x, y *record.Event) int { return cmp.Compare(x.Head.Seq, y.Head.Seq) })
	}
	slices.Sort(w.slots)
}

func (w *applying) reset(unknown map[int]bool) {
	w.unknown = unknown
	w.res = Result{}
	w.seals = make(map[int][]slot.Seal, len(w.slots))
	w.earlier = map[sealOfSlot]sealState{}
	w.marks, w.others, w.rows = map[int]*Mark{}, map[int]map[int]uint64{}, map[txn.Gid]*known{}
	w.changed, w.moved, w.parked, w.bound = nil, nil, nil, nil
	w.events = maps.Clone(w.sorted) // diverge takes some out
}

// chain goes on with one slot as far as it can.
func (w *applying) chain(ctx context.Context, tx *sql.Tx, n int) error {
	m := w.marks[n]
	list := misordered(m, w.events[n])
	var behind []*record.Event
	for i, e := range list {
		if m.Stopped != "" {
			w.res.Dropped += len(list) - i
			break
		}
		if m.repeats(e) {
			w.res.Duplicates++
			behind = append(behind, e)
			continue
		}
		if e.Head.Seq > m.Head.Seq+1 && inOrder() {
			w.res.Gaps = append(w.res.Gaps, Gap{n, m.Head.Seq, e.Head.Seq})
			break
		}
		wait, reason := w.next(m, e)
		if wait {
			w.res.Waiting = append(w.res.Waiting, n)
			break
		}
		if reason != "" {
			w.stop(m, e.Head.Seq, reason, encoded(e))
			continue
		}
		m.Head, m.Epoch, m.sealed = e.Head, e.Epoch, e.Kind == record.KindSeal
		w.res.noteApplied(e)
	}
	if err := w.repeats(ctx, tx, m, behind); err != nil {
		return err
	}
	if p, ok := w.poison[n]; ok && m.Stopped == "" && (p.Seq == 0 || p.Seq > m.Head.Seq) {
		w.stop(m, p.Seq, p.Reason, p.Bytes)
	}
	return nil
}

// repeats compares events that are applied already with what is here.
func (w *applying) repeats(ctx context.Context, tx *sql.Tx, m *Mark, list []*record.Event) error {
	if len(list) == 0 || m.Stopped != "" {
		return nil
	}
	have := map[uint64]record.Chain{m.Head.Seq: m.Head.Chain}
	if first := list[0].Head.Seq; first < m.Head.Seq {
		at := []any{m.Slot, int64(first - 1), int64(list[len(list)-1].Head.Seq), m.Origin}
		err := sqlrows.Each(ctx, tx, w.a.j.d.bind(selectChains), append(append(append([]any{}, at...), at...), at...), func(rows *sql.Rows) error {
			var seq int64
			var chain []byte
			if err := rows.Scan(&seq, &chain); err != nil {
				return err
			}
			have[uint64(seq)] = record.Chain(chain)
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, e := range list {
		// What Trim has deleted cannot be compared.
		if chain, ok := have[e.Head.Seq]; ok && chain != e.Head.Chain {
			if w.held(m, e) || w.lacksSeals(m, e) {
				w.res.Again = append(w.res.Again, *e)
				continue
			}
			w.stop(m, e.Head.Seq, fmt.Sprintf("event %d came again with another chain: the origin's history was replaced, or altered here", e.Head.Seq), encoded(e))
			return nil
		}
	}
	return nil
}

const selectChains = `SELECT decision_seq, decision_chain FROM lockstep_journal WHERE slot = ? AND decision_seq > ? AND decision_seq <= ? AND decision_epoch % 100 = ?
	UNION ALL SELECT finish_seq, finish_chain FROM lockstep_journal WHERE slot = ? AND finish_seq > ? AND finish_seq <= ? AND finish_epoch % 100 = ?
	UNION ALL SELECT seq, chain FROM lockstep_event WHERE slot = ? AND seq > ? AND seq <= ? AND origin = ?`

func (w *applying) stop(m *Mark, seq uint64, reason string, event []byte) {
	reason = bounded(reason)
	m.Stopped = reason
	w.parked = append(w.parked, Divergence{Origin: m.Origin, Slot: m.Slot, Seq: seq, At: time.Now().UnixMilli(), Reason: reason, Event: nonNil(event)})
	w.res.Stopped = append(w.res.Stopped, Stop{m.Slot, seq, reason})
}
