// Package applier brings committed effects from the journal to the copies of accounts that this region's participants
// keep.
//
// The law it keeps: each finish of each chain is applied at every branch's participant here, whatever its home, until it
// has answered; the participant's barrier makes each take effect once (ADR 8). How far a chain is applied is written only
// when everything up to there is. One effect that cannot be applied holds up the number, not the others.
//
// It is tested over a journal in SQLite and participants that fail, refuse for a time, and hang.
package applier

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// OpWord is the word of the call: participants serve it at the confirm's path, with apply in confirm's place. HoldWord is that of
// a call that rebuilds what a try holds (ADR 9).
const (
	OpWord   = protocol.OpApply
	HoldWord = protocol.OpHold
)

// Journal is what is read and written; region/journal's.
type Journal interface {
	EventsAfter(ctx context.Context, origin, n int, after uint64, limit int) ([]record.Event, error)
	Get(ctx context.Context, gid txn.Gid) (*record.Tx, error)
	Applied(ctx context.Context) (map[[2]int]uint64, error)
	SetApplied(ctx context.Context, seqs map[[2]int]uint64) error
}

// Config of an Applier.
type Config struct {
	// Self is this region's name.
	Self    string
	Journal Journal
	Invoker engine.Invoker
	// Table gives the participants as they are known now, Owners the slots' owners; nil before either was heard of.
	Table  func() *registry.Table
	Owners func() *slot.Map
	// Ends calls each for every chain that the journal has, with the number of its last event.
	Ends func(each func(origin, slot int, seq uint64))
	// Mine says whether this process applies a slot's chains, where several share the journal; nil: all.
	Mine func(slot int) bool
	// Applies replaces Mine if a slot's chains are applied by different processes.
	Applies func(origin, slot int) bool
	// Every is how often the chains are checked while any is behind. Otherwise they are checked after Told or Wake, and at
	// ten times this interval. Under steady traffic it is five times as long. Defaults to 100 ms.
	Every time.Duration
	// Skips reports whether a database will get its effects in another way. It is asked after their events are in the journal, and may be nil.
	Skips func(ctx context.Context, database *registry.Participant) (bool, error)
	// RoundEnded is called with the context of Run when a chain has caught up, or none is behind. It may be nil.
	RoundEnded func(context.Context, error)
	Log        *slog.Logger
}

// Applier applies. Make it with New, then Run it.
type Applier struct {
	cfg   Config
	told  *told
	pacer *pacer
	busy  sync.Map // [2]int -> bool
	room  chan struct{}
	// woken signals that a chain may have grown, and progressed that a position is unsaved.
	woken, progressed chan struct{}
	total             atomic.Uint64
	waiting           atomic.Int64
	traffic           batching.Traffic
	owners            recentOwners
	// behind counts the chains in busy.
	behind atomic.Int64

	failures sync.Map // [2]int -> []Failure

	mu      sync.Mutex
	applied map[[2]int]uint64
	unnoted map[[2]int]uint64 // applied, and not noted in the journal
	cuts    map[[2]int]int    // how often a chain was taken back
	// drained has the position at which this process last caught up with a chain. It has sent nothing after that.
	drained map[[2]int]uint64
	// unread is the partial error of the last read of the positions. Its slots wait, or they would start again from 0.
	unread error
	stuck  map[[2]int]string // chains that wait for a participant in vain, with for which
}

// New makes an Applier.
func New(cfg Config) *Applier {
	if cfg.Every == 0 {
		cfg.Every = 100 * time.Millisecond
	}
	if cfg.Mine == nil {
		cfg.Mine = func(int) bool { return true }
	}
	if cfg.Applies == nil {
		cfg.Applies = func(_, n int) bool { return cfg.Mine(n) }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Applier{cfg: cfg, woken: make(chan struct{}, 1), progressed: make(chan struct{}, 1), told: newTold(), pacer: &pacer{invoker: cfg.Invoker, lanes: map[laneKey]*lane{}}, room: make(chan struct{}, roundsAtOnce), applied: map[[2]int]uint64{}, unnoted: map[[2]int]uint64{}, cuts: map[[2]int]int{}, drained: map[[2]int]uint64{}, stuck: map[[2]int]string{}}
}

const (
	roundsAtOnce = 256
	windowEvents = 1000
	windowMax    = 20_000
	// smallWindow is the most events that wait for their answers without room. Under load, every chain has a few, and
	// taking turns would multiply the lag. The pacer still bounds their calls.
	smallWindow = 64
	// retriesAtOnce bounds the calls of a round that are made again; backOffMax is how long one waits for its next turn.
	retriesAtOnce = 200
	backOffMax    = 2 * time.Second
	// noteEvery is how often what is applied is noted. What was applied and not noted is applied again after a crash: a repeat.
	noteEvery = 250 * time.Millisecond
	// noteManyEvery replaces noteEvery while more than manyChains advance within it.
	noteManyEvery = time.Second
	manyChains    = 16
	// lookEvery is how often it is read what other processes have applied: their chains may become this one's.
	lookEvery = time.Second
)

// stuckAfter is after how many looks without progress, ten seconds, somebody is told. A variable for a test's sake.
var stuckAfter = 20

// Applied counts the effects that were applied, Waiting the chains of which some were tried and are not yet.
func (a *Applier) Applied() uint64 { return a.total.Load() }
func (a *Applier) Waiting() int64  { return a.waiting.Load() }

// Stuck says what copies have waited for in vain for ten seconds or more: one of the effects, and the address that does not take it.
// "" where none do.
func (a *Applier) Stuck() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	first := [2]int{math.MaxInt, 0}
	for at := range a.stuck {
		if at[0] < first[0] || at[0] == first[0] && at[1] < first[1] {
			first = at
		}
	}
	return a.stuck[first]
}

// setStuck notes what a chain waits for; "" for nothing any more.
func (a *Applier) setStuck(at [2]int, why string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stuck[at] = why; why == "" {
		delete(a.stuck, at)
	}
}

// Lag is how many events of all chains are not applied yet, in whichever process.
func (a *Applier) Lag() uint64 {
	lag := uint64(0)
	a.cfg.Ends(func(origin, n int, seq uint64) {
		if have := a.have([2]int{origin, n}); seq > have {
			lag += seq - have
		}
	})
	return lag
}

func (a *Applier) have(at [2]int) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.applied[at]
}

func (a *Applier) isUnread(n int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slot.ErrorFor(a.unread, n) != nil
}

// Have is how far a chain is applied to the copies here, as far as is known: 0 where nothing is.
func (a *Applier) Have(origin, n int) uint64 { return a.have([2]int{origin, n}) }

// note takes note of how far a chain is applied; it is written down soon.
func (a *Applier) note(at [2]int, seq uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.applied[at] = max(a.applied[at], seq)
	a.unnoted[at] = max(a.unnoted[at], seq)
	signal(a.progressed)
}

// noteOf is note for a chain that is worked at; false where the chain was taken back since.
func (a *Applier) noteOf(w *work, seq uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cuts[w.at] != w.cuts {
		return false
	}
	a.applied[w.at] = max(a.applied[w.at], seq)
	a.unnoted[w.at] = max(a.unnoted[w.at], seq)
	signal(a.progressed)
	return true
}

// Back says that a chain was cut in the journal (ADR 9) and ends at seq now: what comes after it under the same numbers is
// to be applied. It does not wait. A process that is not told finds out by what is noted in the journal, within a second.
func (a *Applier) Back(origin, n int, seq uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.back([2]int{origin, n}, seq)
}

// back is Back with a.mu held.
func (a *Applier) back(at [2]int, seq uint64) {
	a.told.drop(at, math.MaxUint64)
	a.cuts[at]++
	delete(a.drained, at)
	a.Wake()
	a.applied[at] = min(a.applied[at], seq)
	if have, ok := a.unnoted[at]; ok {
		a.unnoted[at] = min(have, seq)
	}
}

// look reads how far the chains are applied, also by others. What was noted and has gone back was cut.
func (a *Applier) look(ctx context.Context) error {
	applied, err := a.cfg.Journal.Applied(ctx)
	if slot.UnlessPartial(err) != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unread = err
	for at, have := range a.applied {
		if _, open := a.unnoted[at]; !open && applied[at] < have && slot.ErrorFor(err, at[1]) == nil {
			a.back(at, applied[at])
		}
	}
	for at, seq := range applied {
		a.applied[at] = max(a.applied[at], seq)
	}
	return nil
}

func (a *Applier) caughtUp(ctx context.Context) {
	if a.cfg.RoundEnded != nil {
		a.mu.Lock()
		unread := a.unread
		a.mu.Unlock()
		a.cfg.RoundEnded(ctx, unread)
	}
}

// Run applies until ctx ends. It begins when owners and participants are known: nobody is not the same as not known.
func (a *Applier) Run(ctx context.Context) {
	for ctx.Err() == nil {
		err := a.look(ctx)
		if err == nil {
			break
		}
		a.cfg.Log.Warn("could not read the replica position; retrying", "err", err)
		delay.Wait(ctx, time.Second)
	}
	var wg, noter sync.WaitGroup
	chains := make(chan struct{})
	noter.Go(func() { a.notes(ctx, chains) })
	defer noter.Wait()
	defer func() { wg.Wait(); close(chains) }()
	seen, hasListed := map[[2]int]bool{}, false
	for ctx.Err() == nil {
		idle := a.cfg.Owners() != nil && a.cfg.Table() != nil
		if idle {
			a.owners.observe(a.cfg.Owners())
			due := map[[2]int]uint64{}
			a.cfg.Ends(func(origin, n int, seq uint64) {
				at := [2]int{origin, n}
				if !seen[at] && (hasListed || seq <= a.have(at)) { // It had no backlog when this process started.
					a.noteDrained(&work{at: at, read: a.have(at)})
				}
				seen[at] = true
				if seq <= a.have(at) || a.isUnread(n) {
					return
				}
				if !a.cfg.Applies(origin, n) { // Another process may send the new events first.
					a.mu.Lock()
					delete(a.drained, at)
					a.mu.Unlock()
					return
				}
				idle = false
				if _, busy := a.busy.LoadOrStore(at, true); busy {
					return
				}
				due[at] = seq
			})
			hasListed = true
			a.behind.Add(int64(len(due)))
			for at, end := range due {
				wg.Go(func() {
					defer a.behind.Add(-1)
					defer a.busy.Delete(at)
					a.chain(ctx, at, end)
				})
			}
		}
		checked := time.Now()
		if idle {
			a.caughtUp(ctx)
			select {
			case <-a.woken:
			case <-time.After(clock.UntilTick(10 * a.cfg.Every)):
			case <-ctx.Done():
			}
		}
		delay.Wait(ctx, a.cfg.Every-time.Since(checked))
		a.gather(ctx)
	}
}

// Wake says that Config.Ends may have changed. It does not wait.
func (a *Applier) Wake() { signal(a.woken) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// notes notes what is applied, and reads what others have, until ctx has ended and no chain is worked at any more.
func (a *Applier) notes(ctx context.Context, ended <-chan struct{}) {
	looked := time.Now()
	for last := false; !last; {
		select {
		case <-a.progressed:
			delay.Wait(ctx, noteEvery)
			if a.manyUnnoted() {
				delay.Wait(ctx, noteManyEvery-noteEvery)
			}
		case <-time.After(clock.UntilTick(lookEvery)):
		case <-ended:
			last = true
		}
		a.write(ctx)
		if now := time.Now().Truncate(lookEvery); !last && !now.Equal(looked) {
			looked = now
			if err := a.look(ctx); err != nil && ctx.Err() == nil {
				a.cfg.Log.Warn("could not read other coordinators' replica positions; retrying", "err", err)
			}
		}
	}
}

func (a *Applier) manyUnnoted() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.unnoted) > manyChains
}

func (a *Applier) write(ctx context.Context) {
	a.mu.Lock()
	seqs := a.unnoted
	a.unnoted = map[[2]int]uint64{}
	a.mu.Unlock()
	if len(seqs) == 0 {
		return
	}
	nctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := a.cfg.Journal.SetApplied(nctx, seqs); err != nil {
		a.cfg.Log.Warn("could not save the replica position; retrying", "chains", len(seqs), "err", err)
		for at, seq := range seqs {
			if slot.ErrorFor(err, at[1]) != nil && a.have(at) >= seq { // else it was cut meanwhile
				a.note(at, seq)
			}
		}
	}
}

// effect is what a branch owes here. call is nil while its participant, which it names, is not registered.
type effect struct {
	tx     *record.Tx
	branch int
	call   *engine.Call
	done   bool
	tries  int
	again  time.Time
	answer string // to the last call
	// isNew means that its first try is the only one, of any process, that is not marked as resent.
	isNew bool
	// wasParked exempts its next try from retriesAtOnce. Parked events have their own limit, so neither kind starves the other.
	wasParked bool
}

// pending is one event whose effects are not all applied.
type pending struct {
	seq     uint64
	effects []*effect
}

func (p *pending) done() bool {
	for _, e := range p.effects {
		if !e.done {
			return false
		}
	}
	return true
}

// work is a chain that is worked at: the events read and not applied whole, oldest first.
type work struct {
	at     [2]int
	window []*pending
	read   uint64
	cuts   int // of the chain when it began
	// inherited is the last event that another process, or earlier work, may have sent.
	inherited uint64
	// parked has the other failing events, in the order of their next attempts.
	parked []parkedEvent
	// hasMore means that the last round was limited by its share, so the next need not wait.
	hasMore bool
}

// chain applies one chain until it has caught up. Effects that are refused wait for others: a debit for the credit that
// comes behind it; so the window grows while its beginning waits.
func (a *Applier) chain(ctx context.Context, at [2]int, end uint64) {
	w := &work{at: at}
	a.mu.Lock()
	w.read, w.cuts = a.applied[at], a.cuts[at]
	if drained, ok := a.drained[at]; !ok || drained != w.read {
		w.inherited = end
	}
	delete(a.drained, at)
	a.mu.Unlock()
	if !a.noteOf(w, w.read) { // also 0: what is not applied is not trimmed from then on
		return
	}
	defer a.setStuck(at, "")
	defer a.failures.Delete(at)
	for tries, counted := 0, w.read; ctx.Err() == nil; {
		progress, err := a.round(ctx, w)
		if err != nil {
			if ctx.Err() == nil {
				a.cfg.Log.Warn("could not apply events to the replicas; retrying", "origin", at[0], "slot", at[1], "err", err)
				delay.Wait(ctx, 500*time.Millisecond)
			}
			return
		}
		if progress {
			tries = 0
			a.setStuck(at, "")
		}
		if len(w.window) == 0 && (len(w.parked) > 0 || w.hasMore && w.read < end) {
			a.failures.Delete(at)
			continue
		}
		if len(w.window) == 0 {
			a.told.drop(at, w.read)
			a.noteDrained(w)
			a.caughtUp(ctx)
			return
		}
		if a.have(at) > w.applied() { // A seed or another process has applied what this one waits for.
			return
		}
		a.noteFailures(w)
		if w.hasMore && w.read-counted < windowEvents { // Short rounds without a pause count as one try.
			continue
		}
		counted = w.read
		if tries == stuckAfter {
			a.complain(w)
		}
		tries++
		if w.hasMore {
			continue // A failing effect must not slow down the backlog behind it.
		}
		a.waiting.Add(1)
		delay.Wait(ctx, min(time.Duration(tries)*50*time.Millisecond, backOffMax))
		a.waiting.Add(-1)
	}
}

func (a *Applier) noteDrained(w *work) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cuts[w.at] == w.cuts && w.read >= w.inherited {
		a.drained[w.at] = w.read
	}
}

func (a *Applier) complain(w *work) {
	for _, e := range w.window[0].effects {
		if e.done {
			continue
		}
		b := &e.tx.State.Branches[e.branch]
		where := "its participant is not registered: " + b.Confirm
		if e.call != nil {
			where = "not taken at " + e.call.URL
		}
		if b.Account != "" {
			where += ", account " + b.Account
		}
		if e.answer != "" {
			where += ": " + e.answer
		}
		a.setStuck(w.at, fmt.Sprintf("the effect of %s, branch %s, %s", e.tx.State.Gid, b.ID, where))
		a.cfg.Log.Warn("could not apply an effect to a replica; retrying", "gid", e.tx.State.Gid, "branch", b.ID, "url", b.Confirm,
			"registered", e.call != nil, "origin", w.at[0], "slot", w.at[1], "events behind it", len(w.window)+len(w.parked)-1)
		return
	}
}

// round reads what is new of a chain, makes the calls whose turn it is, and notes how far it is. It alone takes room: a
// chain that waits keeps no other from its turn.
func (a *Applier) round(ctx context.Context, w *work) (progress bool, err error) {
	select {
	case a.room <- struct{}{}:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	release := sync.OnceFunc(func() { <-a.room })
	defer release()
	before, limits := w.applied(), shareAmong(int(a.behind.Load()))
	if err := a.unpark(ctx, w, limits); err != nil {
		return false, err
	}
	w.hasMore = false
	if len(w.window)+len(w.parked) < limits.waiting {
		events, err := a.next(ctx, w.at, w.read, limits.read)
		if err != nil {
			return false, err
		}
		w.hasMore = len(events) == limits.read
		for i := range events {
			p, err := a.effectsOf(ctx, w.at, &events[i], a.told.takeFresh(w.at, events[i].seq) && events[i].seq > w.inherited)
			if err != nil {
				return false, err
			}
			w.window, w.read = append(w.window, p), events[i].seq
		}
	}
	if len(w.window) <= smallWindow {
		release()
	}
	if mutant.On(mutant.WatermarkTooEarly) && a.noteOf(w, w.read) {
		delay.Wait(ctx, noteManyEvery+mutant.ApplyDelay)
	}
	if err := a.skip(ctx, w); err != nil {
		return false, err
	}
	a.call(ctx, w)
	// Only failing events stay, so that one account cannot fill the window with other accounts' events.
	w.window = slices.DeleteFunc(w.window, (*pending).done)
	a.park(w, limits.loaded)
	applied := w.applied()
	progress = applied > before
	if progress && !a.noteOf(w, applied) {
		w.window = nil // the chain begins again where it was cut
		w.parked = nil
		w.hasMore = false
	}
	return progress, nil
}

// call makes the calls whose turn it is, all at once, and waits for their answers.
func (a *Applier) call(ctx context.Context, w *work) {
	var wg sync.WaitGroup
	now, retries := time.Now(), 0
	var effects []*effect
	for _, p := range w.window {
		effects = append(effects, p.effects...)
	}
	// Longest wait first, so that one account's retries cannot starve the others.
	slices.SortStableFunc(effects, func(x, y *effect) int { return x.again.Compare(y.again) })
	for _, e := range effects {
		isLimited := e.tries > 0 && !e.wasParked
		if e.done || now.Before(e.again) || isLimited && retries >= retriesAtOnce {
			continue
		}
		if isLimited {
			retries++
		}
		e.wasParked = false
		e.again = now.Add(min(50*time.Millisecond<<min(e.tries, 10), backOffMax))
		e.tries++
		if e.tries > 1 || e.call == nil { // the participant may be registered otherwise by now
			if !a.effect(e, w.at[1]) {
				e.done = true
				continue
			}
			if e.call == nil {
				continue
			}
		}
		wg.Add(1)
		a.pacer.start(e.call, e.tries > 1, func(r engine.CallResult) {
			if r.Outcome != txn.Deferred {
				e.answer = txn.Clip(r.Text)
			}
			if r.Outcome == txn.Done {
				e.done = true
				a.total.Add(1)
			}
			wg.Done()
		})
	}
	wg.Wait() // the invoker ends its calls with the process
}

// effectsOf gives the calls that an event owes here.
func (a *Applier) effectsOf(ctx context.Context, at [2]int, ev *toldEvent, isNew bool) (*pending, error) {
	p := &pending{seq: ev.seq}
	if !ev.finish || ev.closed != nil && record.Searchable(ev.closed) && !a.cfg.Table().Mentions(ev.closed) {
		return p, nil
	}
	tx, err := a.transaction(ctx, ev)
	if err == nil && tx != nil {
		p.effects, err = a.effects(tx, at[1], isNew)
	}
	return p, err
}

func (a *Applier) effects(tx *record.Tx, n int, isNew bool) (effects []*effect, _ error) {
	if tx.State.Phase != txn.PhaseCommitted || tx.State.Mode != txn.ModeTCC {
		return nil, nil
	}
	if tx.Trimmed {
		return nil, fmt.Errorf("transaction %q: its body was trimmed before its effects were applied", string(tx.State.Gid))
	}
	for i := range tx.State.Branches {
		if e := (&effect{tx: tx, branch: i, isNew: isNew}); a.effect(e, n) {
			effects = append(effects, e)
		}
	}
	return effects, nil
}

func (a *Applier) transaction(ctx context.Context, ev *toldEvent) (*record.Tx, error) {
	if ev.closed == nil {
		return a.cfg.Journal.Get(ctx, ev.gid)
	}
	return record.FromParts(ev.closed, ev.progress, record.Head{}, record.Head{}, 0, 0)
}
