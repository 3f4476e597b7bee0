package engine_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
)

// This file simulates one slot with sagas, workflows and XA through crashes and failovers. The cores and the recovery are the
// product's. Earlier holders keep running, and any write to the arbiter can arrive again. simsteps_test.go has the applications.

// openMutant breaks one rule of the design.
type openMutant string

const (
	onlyBegin        openMutant = "only the begin is stored"
	abortOnFailover  openMutant = "a failover aborts"
	recordLater      openMutant = "progress is recorded in the background"
	countBranches    openMutant = "a write needs a new branch"
	unordered        openMutant = "writes are not ordered"
	noStatuses       openMutant = "the decision has no statuses"
	skipRefused      openMutant = "a refused step is not compensated"
	keepOrphans      openMutant = "orphans are kept and reported as absent"
	resumeAlways     openMutant = "it resumes from a stale record"
	unfencedDecision openMutant = "an earlier holder's decision is not fenced"
)

type openHolder struct {
	core  *engine.Core
	store *memstore.Store
	epoch uint64
	term  engine.Term
}

type openWrite struct {
	from *openHolder
	engine.Deciding
}

type openCall struct {
	from *openHolder
	*engine.Call
}

type openSim struct {
	rng    *rand.Rand
	mutant openMutant
	now    int64
	// holders ends with the current one.
	holders []*openHolder

	open             map[txn.Gid]engine.GlobalDecision
	decisions        map[txn.Gid][]byte
	writes, repeated []openWrite
	calls, sent      []openCall

	apps []*steppedApp
	err  error
}

func (s *openSim) fail(format string, args ...any) {
	s.err = cmp.Or(s.err, fmt.Errorf(format, args...))
}
func (s *openSim) check(err error)      { s.err = cmp.Or(s.err, err) }
func (s *openSim) current() *openHolder { return s.holders[len(s.holders)-1] }

func takeOne[T any](rng *rand.Rand, list *[]T) T {
	i := rng.IntN(len(*list))
	taken := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return taken
}

// hold starts a new holder on a store, after writing the records of a failover to it.
func (s *openSim) hold(store *memstore.Store, epoch uint64, imported []*record.Tx) {
	ctx := context.Background()
	claims, err := store.Claim(ctx, fmt.Sprint("holder-", len(s.holders)), []int{0}, func(int) uint64 { return epoch })
	s.check(err)
	batch := &engine.Batch{Guards: []engine.Guard{{Term: claims[0].Term}}}
	for _, tx := range imported {
		value, err := tx.Encode()
		s.check(err)
		batch.Puts = append(batch.Puts, engine.Put{Gid: tx.State.Gid, Value: value})
	}
	s.check(store.Commit(ctx, batch))
	var loaded []*record.Tx
	s.check(store.Load(ctx, 0, func(_ txn.Gid, value []byte) error {
		tx, err := record.Decode(value)
		loaded = append(loaded, tx)
		return err
	}))
	h := &openHolder{core: engine.NewStrictCoreForTest(), store: store, epoch: epoch, term: claims[0].Term}
	s.holders = append(s.holders, h)
	h.core.Hold(s.now, claims[0], loaded)
	s.drain(h)
}

func (s *openSim) drain(h *openHolder) {
	for isBusy := true; isBusy; {
		out := h.core.Drain()
		isBusy = len(out.Lookups) > 0
		for _, call := range out.Calls {
			s.calls, s.sent = append(s.calls, openCall{h, call}), append(s.sent, openCall{h, call})
		}
		for _, d := range out.Decisions {
			if s.mutant == recordLater && d.OpenVersion > 1 {
				s.repeated, isBusy = append(s.repeated, openWrite{h, d}), true
				h.core.Arbitrated(s.now, d, nil)
				continue
			}
			s.writes = append(s.writes, openWrite{h, d})
		}
		for _, lookup := range out.Lookups {
			h.core.Found(s.now, lookup, nil) // Finished records stay in the store.
		}
	}
}

// write is the arbiter's transaction, as region/arbiter makes it.
func (s *openSim) write(d engine.GlobalDecision) (stands []byte, isOutdated bool) {
	stored, isOpen := s.open[d.Gid]
	holderOrder := cmp.Or(cmp.Compare(stored.Epoch, d.Epoch), cmp.Compare(stored.OpenTerm, d.OpenTerm))
	isFenced := d.OpenTerm != 0 && s.mutant != unordered && (d.OpenVersion > 0 || s.mutant != unfencedDecision)
	switch {
	case s.decisions[d.Gid] != nil:
		return s.decisions[d.Gid], false
	case d.Epoch != s.current().epoch, isFenced && holderOrder > 0:
		return nil, true
	case d.OpenVersion == 0:
		s.decisions[d.Gid] = d.Body
		delete(s.open, d.Gid)
		return d.Body, false
	case s.mutant == onlyBegin && isOpen, s.mutant == countBranches && isOpen && stored.OpenBranches == d.OpenBranches:
	case holderOrder < 0 || stored.OpenVersion < d.OpenVersion || s.mutant == unordered:
		s.open[d.Gid] = d
	}
	return nil, false
}

func (s *openSim) answerWrite() {
	w := takeOne(s.rng, &s.writes)
	s.repeated = append(s.repeated, w)
	if stands, isOutdated := s.write(w.GlobalDecision); isOutdated {
		w.from.core.Drop(0)
	} else {
		w.from.core.Arbitrated(s.now, w.Deciding, stands)
	}
	s.drain(w.from)
}

func (s *openSim) save(h *openHolder) {
	w := h.core.NextBatch()
	if w != nil {
		if err := h.store.Commit(context.Background(), &w.Batch); errors.Is(err, engine.ErrFenced) {
			h.core.Written(s.now, w, engine.NotWritten, []int{0})
		} else {
			s.check(err)
			h.core.Written(s.now, w, engine.Durable, nil)
		}
	}
	s.drain(h)
}

func (s *openSim) tick(h *openHolder) {
	h.core.Expire(s.now)
	h.core.Flush(s.now)
	s.drain(h)
}

// failOver gives the slot to a region with an empty store and journal.
func (s *openSim) failOver() {
	known := recovery.Known{Decisions: s.decisions, Open: map[txn.Gid][]byte{}, Complete: true, AtMillis: s.now,
		Finished: func(txn.Gid) (bool, error) { return false, nil }}
	for gid, d := range s.open {
		known.Open[gid] = d.Body
	}
	if s.mutant == resumeAlways {
		for _, w := range s.repeated {
			if known.Open[w.Gid] != nil && w.OpenVersion == 1 {
				known.Open[w.Gid] = w.Body
			}
		}
	}
	values, err := recovery.Drive(known)
	s.check(err)
	var imported []*record.Tx
	for _, value := range values {
		tx, err := record.Decode(value)
		s.check(err)
		imported = append(imported, s.mutated(tx))
	}
	s.hold(memstore.New(), s.current().epoch+101, imported)
}

func (s *openSim) mutated(tx *record.Tx) *record.Tx {
	if s.mutant == abortOnFailover && !tx.State.Phase.Decided() {
		aborted, err := recovery.Aborted(tx, s.now)
		s.check(err)
		return aborted
	}
	if s.mutant == noStatuses {
		for i := range tx.State.Branches {
			tx.State.Branches[i].Two.Status = txn.OpPending
		}
	}
	return tx
}

// sweep is the holder's removal of orphans.
func (s *openSim) sweep() {
	h := s.current()
	for _, gid := range slices.Sorted(maps.Keys(s.open)) {
		d := s.open[gid]
		if isEarlier := d.Epoch < h.epoch || d.OpenTerm < h.term; isEarlier && h.core.LacksForTest(gid) && s.mutant != keepOrphans {
			delete(s.open, gid)
		}
	}
}

func (s *openSim) step() {
	h := s.current()
	if s.rng.IntN(4) == 0 {
		h = s.holders[max(0, len(s.holders)-1-s.rng.IntN(3))]
	}
	switch dice := s.rng.IntN(100); {
	case dice < 20 && len(s.writes) > 0:
		s.answerWrite()
	case dice < 45:
		s.save(h)
	case dice < 60 && len(s.calls) > 0:
		s.answerCall(true)
	case dice < 75:
		s.apps[s.rng.IntN(len(s.apps))].act(h)
	case dice < 85:
		s.now += s.rng.Int64N(1500)
		s.tick(h)
	case dice < 90 && len(s.repeated) > 0:
		s.write(takeOne(s.rng, &s.repeated).GlobalDecision)
	case dice < 94 && len(s.sent) > 0:
		call := s.sent[s.rng.IntN(len(s.sent))]
		s.appOf(call.Gid).serve(call.Call, true)
	case dice < 97:
		s.sweep()
	case dice < 99:
		s.hold(s.current().store, s.current().epoch, nil)
	default:
		s.failOver()
	}
}

func (s *openSim) answerCall(mayFail bool) {
	call := takeOne(s.rng, &s.calls)
	outcome := s.appOf(call.Gid).serve(call.Call, mayFail)
	call.from.core.Replied(s.now, engine.CallResult{Call: call.Call, Outcome: outcome})
	s.drain(call.from)
}

func (s *openSim) appOf(gid txn.Gid) *steppedApp {
	return s.apps[slices.IndexFunc(s.apps, func(a *steppedApp) bool { return a.gid == gid })]
}

// settle lets the last holder finish without faults, and then delivers every call once more.
func (s *openSim) settle() {
	s.failOver()
	for range 40 {
		s.now += 60_000
		for _, a := range s.apps {
			a.resume()
		}
		s.tick(s.current())
		for range 3 {
			s.save(s.current())
			for len(s.writes) > 0 {
				s.answerWrite()
			}
		}
		for len(s.calls) > 0 {
			s.answerCall(false)
		}
	}
	for _, call := range s.sent {
		s.appOf(call.Gid).serve(call.Call, false)
	}
}

// runOpenSim returns the first violation, and counts the outcomes by mode.
func runOpenSim(seed uint64, mutant openMutant, outcomes map[string]int) error {
	s := &openSim{rng: rand.New(rand.NewPCG(seed, 13)), mutant: mutant, now: 1_000_000, open: map[txn.Gid]engine.GlobalDecision{}, decisions: map[txn.Gid][]byte{}}
	for i := range 6 {
		s.apps = append(s.apps, newSteppedApp(s, gidOf(i*simSlots)))
	}
	s.hold(memstore.New(), 101, nil)
	for range 100 + s.rng.IntN(400) {
		s.step()
	}
	s.settle()
	for _, a := range s.apps {
		outcomes[a.spec.Mode.String()+" "+a.audit().String()]++
	}
	return s.err
}

func TestSagasWorkflowsAndXASurviveCrashesAndFailovers(t *testing.T) {
	t.Parallel()
	outcomes := map[string]int{}
	for seed := range uint64(max(*seeds, 500)) {
		if err := runOpenSim(seed, "", outcomes); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	for _, outcome := range []string{"saga committed", "saga aborted", "workflow committed", "xa committed", "xa aborted"} {
		if outcomes[outcome] == 0 {
			t.Errorf("no %s in %v", outcome, outcomes)
		}
	}
}

func TestTheSimulationFindsEachMutantOfOpenRecords(t *testing.T) {
	t.Parallel()
	for _, mutant := range []openMutant{onlyBegin, abortOnFailover, recordLater, countBranches, unordered, noStatuses, skipRefused, keepOrphans, resumeAlways, unfencedDecision} {
		var err error
		seed := uint64(0)
		for ; err == nil && seed < 3000; seed++ {
			err = runOpenSim(seed, mutant, map[string]int{})
		}
		if err == nil {
			t.Errorf("%s: no violation in %d seeds", mutant, seed)
		}
		t.Logf("%s: seed %d: %v", mutant, seed-1, err)
	}
}
