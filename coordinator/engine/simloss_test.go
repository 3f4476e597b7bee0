package engine_test

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// lossRules can be switched off.
type lossRules struct {
	// cancelTried is the unsafe shortcut: of what is not known to be decided the known branches are probed, all are found
	// tried, and it is aborted (multi-region reference, section 1.4).
	cancelTried bool
}

// loss is a region that is lost with part of what it decided not replicated, taken over by another one, and back. Half of the
// branches have their participants outside of it. The old region may live on behind a partition.
type loss struct {
	*testing.T
	rng   *rand.Rand
	rules lossRules
	old   *sim
	west  *sim
	seal  [simSlots]uint64
	alive bool
	// completed counts what the new owner had committed without all its branches.
	completed int
}

const lostEpoch, westEpoch = 1, 2

// survives says that a branch's participant is outside of the lost region.
func survives(gid txn.Gid, id txn.BranchID) bool {
	h := fnv.New32a()
	h.Write([]byte(string(gid) + "/" + string(id)))
	return h.Sum32()%2 == 0
}

// newLoss runs a region for a while and loses it.
func newLoss(t *testing.T, seed uint64, r lossRules) *loss {
	l := &loss{T: t, rng: rand.New(rand.NewPCG(seed, 11)), rules: r, old: newSim(seed, rules{})}
	for range 100 + l.rng.IntN(900) {
		l.old.step()
	}
	l.alive = l.rng.IntN(2) == 0
	l.old.arb.asked, l.old.arb.limbo = nil, nil // nothing of the old epoch is decided in the arbiter from here on
	west := &sim{rng: l.rng, now: l.old.now, store: memstore.New(), parts: l.old.parts, rows: map[txn.Gid]engine.Row{}}
	west.arb.stands = maps.Clone(l.old.arb.stands)
	for i := range west.nodes {
		west.nodes[i] = &node{name: "west", known: engine.NewKnownForTest(1000)}
		west.nodes[i].core = engine.NewCore("west", engine.Limits{}, nil)
	}
	l.west = west
	l.replicate()
	return l
}

// replicate gives the new owner a prefix of every slot's events.
func (l *loss) replicate() {
	for n := range simSlots {
		var seqs []uint64
		for gid, row := range l.old.rows {
			if slot.Of(string(gid)) == n {
				seqs = append(seqs, row.Decision.Seq)
				if row.Finish.Seq != 0 {
					seqs = append(seqs, row.Finish.Seq)
				}
			}
		}
		if len(seqs) > 0 {
			l.seal[n] = slices.Max(seqs) - min(slices.Max(seqs), l.rng.Uint64N(6))
		}
		for gid, row := range l.old.rows {
			if slot.Of(string(gid)) != n || row.Decision.Seq > l.seal[n] {
				continue
			}
			if row.Finish.Seq > l.seal[n] {
				row.Finish, row.Progress, row.FinishEpoch = record.Head{}, nil, 0
			}
			l.west.rows[gid] = row
		}
	}
}

// take makes the new owner hold the slots, with what survives.
func (l *loss) take() {
	ctx := context.Background()
	w := l.west
	n := w.nodes[0]
	for sl := range simSlots {
		known := recovery.Known{Decisions: map[txn.Gid][]byte{}, AtMillis: w.now, Finished: func(gid txn.Gid) (bool, error) { return w.rows[gid].Finish.Seq != 0, nil }}
		for gid, body := range w.arb.stands {
			if slot.Of(string(gid)) == sl {
				known.Decisions[gid] = body
			}
		}
		for _, gid := range slices.Sorted(maps.Keys(w.rows)) {
			if row := w.rows[gid]; slot.Of(string(gid)) == sl && row.Finish.Seq == 0 {
				raw, err := w.journaled(gid).Encode()
				w.check(err)
				known.Records = append(known.Records, raw)
			}
		}
		records, err := recovery.Drive(known)
		w.check(err)
		n.core.Expect([]int{sl})
		claims, err := w.store.Claim(ctx, n.name, []int{sl}, func(int) uint64 { return westEpoch })
		w.check(err)
		var txs []*record.Tx
		for _, raw := range records {
			tx, err := record.Decode(raw)
			w.check(err)
			txs = append(txs, tx)
			w.check(w.store.Commit(ctx, &engine.Batch{Guards: []engine.Guard{{Slot: sl, Term: claims[0].Term}}, Puts: []engine.Put{{Slot: sl, Gid: tx.State.Gid, Value: raw}}}))
		}
		n.core.Hold(w.now, claims[0], txs)
		w.drain(n)
	}
}

// fence raises the fences of the participants that survive.
func (l *loss) fence() {
	l.old.fenced = func(c *engine.Call) bool { return survives(c.Gid, c.Branch) && c.Epoch < westEpoch }
}

// doubts finds tries at participants that survive, without a record.
func (l *loss) doubts() {
	for _, gid := range l.gids() {
		var tries []recovery.Try
		open := false
		for i := range 3 {
			id := txn.BranchID([]string{"0", "1", "2"}[i])
			p := l.old.parts[string(gid)+"/"+string(id)]
			if p == nil || !survives(gid, id) || p.tried == 0 {
				continue
			}
			t := recovery.Try{Participant: "p", Gid: gid, Branch: id, Mode: txn.ModeTCC, Global: l.client(gid).global, State: recovery.Tried}
			switch {
			case p.confirmed > 0:
				t.State = recovery.Confirmed
			case p.cancelled > 0:
				t.State = recovery.Cancelled
			default:
				open = true
			}
			tries = append(tries, t)
		}
		if open && l.ask(gid, nil).State.Phase == txn.PhaseNone {
			l.doubt(gid, tries)
		}
	}
}

func (l *loss) doubt(gid txn.Gid, tries []recovery.Try) {
	tx, proven, err := recovery.Doubt(gid, tries, l.west.now, westEpoch)
	l.west.check(err)
	if tx.State.Opt.Durability == txn.Global {
		tx, err = recovery.Aborted(tx, l.west.now)
		l.west.check(err)
		proven = nil
	}
	l.ask(gid, engine.Adopt{Tx: *tx})
	if proven == nil && l.rules.cancelTried && tx.State.InDoubt {
		no := false
		proven = &no
	}
	if proven != nil {
		l.ask(gid, txn.Resolve{Commit: *proven, Reason: "evidence"})
	}
}

func (l *loss) gids() []txn.Gid {
	var out []txn.Gid
	for _, c := range l.old.txs {
		out = append(out, c.gid)
	}
	slices.SortFunc(out, func(a, b txn.Gid) int { return cmp.Compare(a, b) })
	return out
}

func (l *loss) client(gid txn.Gid) *client {
	for _, c := range l.old.txs {
		if c.gid == gid {
			return c
		}
	}
	return nil
}

// ask puts a request to the new owner and drives it until it is answered.
func (l *loss) ask(gid txn.Gid, ev txn.Event) engine.Reply {
	n := l.west.nodes[0]
	done := n.core.ApplyForTest(l.west.now, engine.Request{Gid: gid, Event: ev, Want: engine.WantAccepted})
	for range 1000 {
		l.west.drain(n)
		if rep, _, ok := done(); ok {
			return rep
		}
		l.move()
	}
	l.west.fail("%s: %T is not answered", gid, ev)
	return engine.Reply{}
}

// move does one thing in the new region, and where the old one lives, there too.
func (l *loss) move() {
	w := l.west
	n := w.nodes[0]
	w.write(n, false)
	for len(w.arb.asked) > 0 {
		w.arbitrate(false)
	}
	if len(w.calls) > 0 {
		w.fly(l.rng.IntN(len(w.calls)), false)
	}
	if l.alive && l.old.err == nil {
		l.old.step()
		l.old.arb.asked, l.old.arb.limbo = nil, nil
	}
	w.check(l.old.err)
}

// settle drives the new region until nothing moves.
func (l *loss) settle() {
	w := l.west
	n := w.nodes[0]
	for range 60 {
		for range 40 {
			l.move()
		}
		w.now += 20_000
		n.core.Expire(w.now)
		n.core.Flush(w.now)
		w.drain(n)
	}
}

// comeBack hands over what the old region has: its store, and what it decided past the seals.
func (l *loss) comeBack() (taken int) {
	l.alive = false
	ctx := context.Background()
	for range l.old.limbo {
		_ = l.old.commit(l.old.limbo[0]) // what was on its way lands, or is fenced
		l.old.limbo = l.old.limbo[1:]
	}
	for sl := range simSlots {
		left := map[txn.Gid]*record.Tx{}
		for gid, row := range l.old.rows {
			if slot.Of(string(gid)) == sl && row.Decision.Seq > l.seal[sl] {
				left[gid] = l.old.journaled(gid)
			}
		}
		_, err := l.old.store.Claim(ctx, "return", []int{sl}, nil)
		l.west.check(err)
		l.west.check(l.old.store.Load(ctx, sl, func(gid txn.Gid, v []byte) error {
			tx, err := record.Decode(v)
			left[gid] = tx
			return err
		}))
		for _, gid := range slices.Sorted(maps.Keys(left)) {
			taken += l.hand(gid, left[gid])
		}
	}
	return taken
}

// hand gives one transaction to the new owner; what it did not know and the old region had committed an operator takes over.
func (l *loss) hand(gid txn.Gid, tx *record.Tx) int {
	n := l.west.nodes[0]
	for range 100 {
		done := n.core.ApplyForTest(l.west.now, engine.Request{Gid: gid, Event: engine.Returned{Tx: *tx}, Want: engine.WantAccepted})
		var err error
		answered := false
		for range 1000 {
			l.west.drain(n)
			if _, e, ok := done(); ok {
				err, answered = e, true
				break
			}
			l.move()
		}
		if answered && err == nil {
			return 0
		}
		if te := (*txn.Error)(nil); answered && errors.As(err, &te) && te.Code == txn.CodeIncomplete {
			for i := range tx.State.Branches { // posted from the record, behind the same barrier
				if p := l.old.part(gid, tx.State.Branches[i].ID); p.confirmed == 0 {
					l.west.carry(&engine.Call{Gid: gid, Branch: tx.State.Branches[i].ID, Op: txn.OpConfirm, Epoch: westEpoch})
				}
			}
			l.completed++
			return 0
		}
		if answered && tx.State.Phase.Commit() && l.ask(gid, nil).State.Phase == txn.PhaseNone {
			adopted := *tx
			l.ask(gid, engine.Adopt{Tx: adopted})
			return 1
		}
		l.settle()
	}
	l.west.fail("%s as the old region left it (%s) is not taken over: %+v", gid, tx.State.Phase, l.ask(gid, nil).State)
	return 0
}

// audit: no transaction is half committed, nothing is in doubt any more, and what a client was told stands.
func (l *loss) audit() (inDoubt int) {
	for _, c := range l.old.txs {
		st := l.ask(c.gid, nil).State
		if s := l.west.journaled(c.gid); s != nil {
			st = s.State
		}
		confirmed, other := 0, 0
		for i := range st.Branches { // a try that was made without its registration is nobody's (reference: DTM wire)
			switch p := l.old.part(c.gid, st.Branches[i].ID); {
			case p.confirmed > 0:
				confirmed++
			case p.tried > 0:
				other++
			}
		}
		if confirmed > 0 && other > 0 {
			l.west.fail("%s is half committed: %d branches confirmed, %d not; it is %+v", c.gid, confirmed, other, st)
		}
		if c.acked.Commit() && !st.Phase.Commit() {
			l.west.fail("%s was committed, its client was told so, and it is %s", c.gid, st.Phase)
		}
	}
	l.west.nodes[0].core.Each(func(r engine.Reply) {
		if r.State.InDoubt {
			inDoubt++
		}
	})
	return inDoubt
}

func (l *loss) run() (doubts, taken int, err error) {
	l.take()
	for range l.rng.IntN(30) {
		l.move() // what the old region sends meanwhile still gets to participants that have not heard
	}
	l.fence()
	l.doubts()
	l.settle()
	l.west.nodes[0].core.Each(func(r engine.Reply) {
		if r.State.InDoubt {
			doubts++
		}
	})
	taken = l.comeBack()
	l.settle()
	if l.west.err == nil && l.audit() > 0 {
		l.west.fail("something is in doubt after the return")
	}
	return doubts, taken, l.west.err
}

// TestALostRegionLeavesNothingHalfCommitted loses a region with decisions that nobody heard of, lets another one take over what
// is known, and brings the first one back: every transaction ends one way, at all of its participants.
func TestALostRegionLeavesNothingHalfCommitted(t *testing.T) {
	t.Parallel()
	doubts, taken, completed := 0, 0, 0
	all := seedsToRun()
	for _, seed := range all[:max(1, len(all)/lossShare)] {
		l := newLoss(t, seed, lossRules{})
		d, n, err := l.run()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		doubts, taken, completed = doubts+d, taken+n, completed+l.completed
	}
	if *oneSeed == 0 && (doubts == 0 || taken == 0 || completed == 0) {
		t.Fatalf("%d were in doubt, %d taken over, %d completed: too little was examined", doubts, taken, completed)
	}
	t.Logf("%d were in doubt until the return, %d had been committed in the lost region alone, %d were proved and completed by its record", doubts, taken, completed)
}

// TestTheUnsafeShortcutHalfCommits switches the rule off: the simulation finds it.
func TestTheUnsafeShortcutHalfCommits(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= 300; seed++ {
		if _, _, err := newLoss(t, seed, lossRules{cancelTried: true}).run(); err != nil {
			t.Logf("seed %d: %v", seed, err)
			return
		}
	}
	t.Fatal("300 seeds found nothing: the rule or the checker is idle")
}
