package place

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file is the part of a forced failover that coordinators do beside moving records (ADR 9): accounts become homes without
// a release, and a region that was lost hands back what it has.

// Arrivals is engine.Regions's.
func (p *Place) Arrivals(ctx context.Context, moves []engine.Move) ([]engine.Arrival, error) {
	var seals map[int][]slot.Seal
	var out []engine.Arrival
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) { seals, err = p.sealsOf(gctx, moves); return err })
	g.Go(func() (err error) { out, err = p.cfg.Arrivals(gctx, moves); return err })
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if err := p.sinceEarlier(ctx, moves, seals, out); err != nil {
		return nil, err
	}
	for i, m := range moves {
		if out[i].Err == nil {
			out[i].Own, out[i].Cut, out[i].Err = p.ended(m, seals[m.Slot])
		}
		for _, s := range seals[m.Slot] { // oldest first
			if out[i].Cut && s.Epoch.Region() == p.index && s.Epoch < m.Owner.Epoch {
				out[i].Lost = &s
			}
		}
	}
	return out, nil
}

// sealsOf reads only a batch's own seals. Its payments wait for that, and every move adds to all seals.
func (p *Place) sealsOf(ctx context.Context, moves []engine.Move) (map[int][]slot.Seal, error) {
	if len(moves) > arbiter.MaxChanges {
		return p.cfg.Arbiter.AllSeals(ctx)
	}
	lists := make([][]slot.Seal, len(moves))
	var reads errgroup.Group
	for i, m := range moves {
		reads.Go(func() (err error) { lists[i], err = p.cfg.Arbiter.Seals(ctx, m.Slot); return err })
	}
	err := reads.Wait()
	seals := map[int][]slot.Seal{}
	for i, m := range moves {
		seals[m.Slot] = lists[i]
	}
	return seals, err
}

// sinceEarlier has what came with slots that were taken by force wait for the seals of earlier epochs too. The epoch that was lost
// may have left no event, and then nothing has waited for what a third region did before it: its decisions, and what it carried
// over. What was read before that was here is read again.
func (p *Place) sinceEarlier(ctx context.Context, moves []engine.Move, seals map[int][]slot.Seal, out []engine.Arrival) error {
	asked := make([]bool, len(moves))
	var all sync.WaitGroup // The journal merges concurrent reads.
	for i, m := range moves {
		if out[i].Err == nil && m.Owner.Seal.Forced {
			all.Go(func() { asked[i], out[i].Err = p.reachedEarlier(ctx, m, seals[m.Slot]) })
		}
	}
	all.Wait()
	var late []engine.Move
	var at []int
	for i, m := range moves {
		if asked[i] && out[i].Err == nil {
			late, at = append(late, m), append(at, i)
		}
	}
	if len(late) == 0 {
		return nil
	}
	again, err := p.cfg.Arrivals(ctx, late)
	if err != nil {
		return err
	}
	for k, i := range at {
		out[i] = again[k]
	}
	return nil
}

// ReachedEarlier fails unless the journal has everything that third regions did in some failed-over slots.
func (p *Place) ReachedEarlier(ctx context.Context, owners *slot.Map, slots []int) error {
	seals, err := p.cfg.Arbiter.AllSeals(ctx)
	if err != nil {
		return fmt.Errorf("read the seals: %w", err)
	}
	var reads errgroup.Group // The journal merges concurrent reads.
	for _, n := range slots {
		reads.Go(func() (err error) {
			if owners[n].Seal == nil {
				return fmt.Errorf("slot %d has no seal", n)
			}
			if _, err := p.reachedEarlier(ctx, engine.Move{Slot: n, Owner: owners[n]}, seals[n]); err != nil {
				return fmt.Errorf("slot %d: %w", n, err)
			}
			return nil
		})
	}
	return reads.Wait()
}

// reachedEarlier fails unless the journal has reached the seals that third regions wrote before a move. It reports whether there are any.
func (p *Place) reachedEarlier(ctx context.Context, m engine.Move, seals []slot.Seal) (asked bool, _ error) {
	for _, s := range seals {
		if s.Epoch >= m.Owner.Seal.Epoch || s.Epoch.Region() == p.index || s.Epoch.Region() == m.Owner.Seal.Epoch.Region() || slot.Overtaken(seals, s) {
			continue
		}
		if reached, err := p.cfg.Reached(ctx, m.Slot, &s); err != nil || !reached {
			return true, cmp.Or(err, engine.ErrNotYet)
		}
		asked = true
	}
	return asked, nil
}

// ended gives where the last of this region's epochs of a slot before the move's owner ended, and whether by force.
func (p *Place) ended(m engine.Move, seals []slot.Seal) (last record.Head, forced bool, err error) {
	for _, s := range seals { // oldest first
		if s.Epoch.Region() != p.index || s.Epoch >= m.Owner.Epoch {
			continue
		}
		chain, err := hex.DecodeString(s.Chain)
		if err != nil || len(chain) != len(last.Chain) && s.Seq != 0 {
			return last, false, fmt.Errorf("the seal of slot %d at epoch %d has no chain: %q", m.Slot, s.Epoch, s.Chain)
		}
		last, forced = record.Head{Seq: s.Seq}, s.Forced
		copy(last.Chain[:], chain)
	}
	return last, forced, nil
}

// Lost is engine.Regions's.
func (p *Place) Lost(n int) *slot.Seal {
	if all := p.lost.Load(); all != nil {
		return all[n]
	}
	return nil
}

// lostEvery is how often the forced seals are read while one may have been written.
const lostEvery = time.Second

// followLosses keeps the forced seals of this region's own epochs: at the start, and while the owners say that somebody's slots
// were taken.
func (p *Place) followLosses(ctx context.Context) {
	var known sealReading
	for ctx.Err() == nil {
		changed := p.Changed()
		if m := p.owners.Load(); m != nil && (p.lost.Load() == nil || anyLost(m)) {
			if err := p.readLosses(ctx, m, &known); err != nil && ctx.Err() == nil {
				p.cfg.Log.Warn("the seals of slots that were taken could not be read; trying again", "err", err)
			}
		}
		select {
		case <-changed:
		case <-time.After(lostEvery):
		case <-ctx.Done():
		}
	}
}

// sealReading has all seals, and the owners from before they were read.
type sealReading struct {
	seals  map[int][]slot.Seal
	owners *slot.Map
	at     time.Time
}

// covers reports whether no seal has been written since. A hand-back writes none, and only region restored writes one without its owner.
func (r *sealReading) covers(owners *slot.Map) bool {
	return time.Since(r.at) < 10*lostEvery && slices.EqualFunc(r.owners[:], owners[:], func(a, b slot.Owner) bool {
		return a.Epoch == b.Epoch && a.Status == b.Status && (a.Seal == nil) == (b.Seal == nil)
	})
}

func anyLost(m *slot.Map) bool {
	for _, o := range m {
		if o.Lost != 0 {
			return true
		}
	}
	return false
}

func (p *Place) readLosses(ctx context.Context, owners *slot.Map, known *sealReading) error {
	if !known.covers(owners) {
		rctx, cancel := context.WithTimeout(ctx, returnedTimeout)
		defer cancel()
		seals, err := p.cfg.Arbiter.AllSeals(rctx)
		if err != nil {
			return err
		}
		*known = sealReading{seals, owners, time.Now()}
	}
	var all [slot.Count]*slot.Seal
	for n, list := range known.seals {
		for _, s := range list { // oldest first
			// What was taken after its seal was written is no less lost.
			if s.Epoch.Region() == p.index && (s.Forced || owners[n].LostBy(p.index) == s.Epoch) {
				s.Forced = true
				all[n] = &s
			}
		}
	}
	p.lost.Store(&all)
	return nil
}

// Cut is engine.Regions's. The region's participants come first: what they hold of the slot's accounts lives elsewhere now.
func (p *Place) Cut(ctx context.Context, m engine.Move, seal *slot.Seal, rows []engine.Row, events []record.Event) ([]record.Event, error) {
	parts, err := p.movable()
	if err != nil {
		return nil, err
	}
	for _, part := range parts {
		isSkipped, err := p.maySkip(ctx, &part)
		if err == nil && !isSkipped {
			err = p.demote(ctx, &part, m)
		}
		if err != nil {
			return nil, fmt.Errorf("participant %s: %w", part.Name, err)
		}
	}
	if lostNothing(m.Owner) {
		rows, events = onlyPastSeal(seal, rows, events)
	}
	return p.cutJournal(ctx, m.Slot, *seal, rows, events)
}

// cutsAtOnce leaves the journal room for replication, which a recovery also waits for.
const cutsAtOnce = 32

func (p *Place) cutJournal(ctx context.Context, n int, seal slot.Seal, rows []engine.Row, events []record.Event) ([]record.Event, error) {
	endTurn, err := p.awaitTurn(ctx, "cuts", cutsAtOnce)
	if err != nil {
		return nil, err
	}
	defer endTurn()
	return p.cfg.Cut(ctx, n, seal, rows, events)
}

// Returned is engine.Regions's. Where the store has a transaction undecided that the journal has decided, the store is an older one,
// restored from a backup, and the journal is believed: as undecided its owner would abort what a client was told is committed.
func (p *Place) Returned(ctx context.Context, m engine.Move, tx *record.Tx) error {
	cctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	if !tx.State.Phase.Decided() {
		decided, err := p.cfg.Decided(cctx, m.Slot, tx.State.Gid)
		if err != nil {
			return err
		}
		if decided != nil {
			p.cfg.Log.Error("etcd has a transaction as undecided that the journal has decided, so etcd may have been restored from a backup; using the journal's decision",
				"gid", tx.State.Gid, "slot", m.Slot, "decided", decided.State.Phase.String())
			tx = decided
		}
	}
	if lostNothing(m.Owner) {
		if isHandled, err := p.endWithoutOwner(ctx, m, tx); isHandled || err != nil {
			return err
		}
	}
	rep, err := p.Forward(cctx, m.Owner.Region, engine.Request{Gid: tx.State.Gid, Event: engine.Returned{Tx: *tx}, Want: engine.WantAccepted, Border: true})
	var refused *txn.Error
	switch {
	case errors.As(err, &refused) && refused.Code == txn.CodeIncomplete:
		if isSuperseded, err := p.endIfRestoredOtherwise(cctx, m, tx); isSuperseded || err != nil {
			return p.worked(m, tx, err)
		}
		// The same decision, and here is the whole record: what only the lost region knew of is posted from it.
		return p.worked(m, tx, errors.Join(p.cfg.Post(cctx, tx), p.awaitRebuilt(ctx, m, tx)))
	case errors.As(err, &refused):
		if noted, nerr := p.cfg.Noted(cctx, m.Slot, tx.State.Gid); nerr != nil || noted {
			p.noteDiverged(m.Slot, tx.State.Gid, "")
			return nerr
		}
		p.noteDiverged(m.Slot, tx.State.Gid, refused.Text)
		return fmt.Errorf("%w: %w", engine.ErrDiverged, err)
	case err != nil:
		return err
	}
	if err := p.listAlteredAtHome(ctx, &tx.State, &rep.State); err != nil {
		return p.worked(m, tx, err)
	}
	switch here := &rep.State; {
	case !here.Phase.Decided() || !knowsMore(&tx.State, here):
		return p.worked(m, tx, nil)
	case here.Supersedes(&tx.State):
		err = p.endSuperseded(ctx, m, tx, here)
	case here.Phase.Commit():
		err = p.cfg.Post(ctx, tx)
	default:
		err = p.cfg.Cancel(ctx, m, tx) // a participant may hold a try that only this record names
	}
	return p.worked(m, tx, errors.Join(err, p.awaitRebuilt(ctx, m, tx)))
}

// worked notes whether a transaction is worked off. What a participant does not take, such as a debit of an account that has
// spent the money, does not hold up the others of its slot: it is named, and tried again.
func (p *Place) worked(m engine.Move, tx *record.Tx, err error) error {
	if err == nil {
		p.noteDiverged(m.Slot, tx.State.Gid, "")
		return nil
	}
	p.noteDiverged(m.Slot, tx.State.Gid, "not all of its effects are posted yet: "+err.Error())
	return fmt.Errorf("%w: %w", engine.ErrDiverged, err)
}

// knowsMore says that a lost region's record has branches that the owner does not have, or ended by name alone: it committed
// the transaction by evidence or on an operator's word. Only the record can post those to all copies.
func knowsMore(theirs, here *txn.State) bool {
	known := map[txn.BranchID]string{}
	for i := range here.Branches {
		known[here.Branches[i].ID] = here.Branches[i].Confirm
	}
	for i := range theirs.Branches {
		b := &theirs.Branches[i]
		if confirm, ok := known[b.ID]; !ok || confirm != b.Confirm {
			return true
		}
	}
	return false
}

const returnedTimeout = 5 * time.Second

// noteDiverged keeps why a transaction was not taken over; "" forgets it.
func (p *Place) noteDiverged(n int, gid txn.Gid, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if why == "" {
		delete(p.diverged, gid)
		return
	}
	p.diverged[gid] = Diverged{Slot: n, Gid: string(gid), Why: why}
}

// Diverged is a transaction that this region had when it was lost, and that its owner has not taken over.
type Diverged struct {
	Slot int    `json:"slot"`
	Gid  string `json:"gid"`
	Why  string `json:"why"`
}

// Diverged lists them, in no order. A slot that a second failover has returned is not handed back any more; the journal's
// divergence record keeps its unreplicated decisions.
func (p *Place) Diverged() []Diverged {
	owners := p.owners.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.diverged, func(_ txn.Gid, d Diverged) bool { return owners != nil && owners[d.Slot].Region == p.cfg.Self })
	out := make([]Diverged, 0, len(p.diverged))
	for _, d := range p.diverged {
		out = append(out, d)
	}
	return out
}

// Settled is engine.Regions's.
func (p *Place) Settled(ctx context.Context, m engine.Move) error {
	to, err := m.Owner.Recovered(p.index)
	if err != nil {
		return err
	}
	if err := p.requireNotGivenUp(ctx, m); err != nil {
		return err
	}
	if err := p.recordHandBack(ctx, m); err != nil {
		return err
	}
	if err := p.cfg.Close(ctx, m.Slot, m.Owner.LostBy(p.index)); err != nil {
		return err
	}
	return p.change(ctx, m, to)
}

// adoptForced makes a participant's copies of slots homes, and lifts what they were not to spend where the loss is worked off.
func (p *Place) adoptForced(ctx context.Context, part *registry.Participant, moves []engine.Move) error {
	endpoint := part.Endpoints[p.cfg.Self]
	byRisk := map[slot.Risk][]home{}
	var lifted []home
	var closed []engine.Move
	var late []error // of slots that cannot be adopted yet; the others are
	var unrecovered map[int]bool
	owners := p.owners.Load()
	if owners != nil {
		unrecovered = owners.Unrecovered()
	}
	for _, m := range moves {
		if m.Owner.Seal == nil {
			late = append(late, fmt.Errorf("slot %d was taken by force and has no seal", m.Slot))
			continue
		}
		at, risk := home{Slot: m.Slot, Epoch: m.Owner.Epoch}, m.Owner.Risk
		back, err := p.takeBack(ctx, part, m)
		if err == nil && !back {
			if err = p.cfg.CaughtUp(ctx, m); err == nil {
				err = p.blockIncomplete(ctx, part, m)
			}
		}
		if err != nil {
			late = append(late, &engine.AdoptionError{Participant: part.Name, Slot: m.Slot, Err: err})
			continue
		}
		// An account is touched from slots of all kinds: it is free when nothing of the lost region is left anywhere.
		if owners != nil && !m.Owner.AtRiskFrom(unrecovered) {
			lifted, closed = append(lifted, at), append(closed, m)
		}
		if back {
			continue // with the policy that it was released with
		}
		if risk.Policy == "" {
			risk.Policy = slot.Allow
		}
		byRisk[risk] = append(byRisk[risk], at)
	}
	for risk, slots := range byRisk {
		q := url.Values{"forced": {"true"}, "at_risk": {string(risk.Policy)}}
		if risk.Policy == slot.Limit {
			q.Set("cap", fmt.Sprint(risk.Cap))
		}
		if _, err := p.post(ctx, endpoint, protocol.Adopt+"?"+q.Encode(), taken(slots)); err != nil {
			return err
		}
	}
	if len(lifted) == 0 {
		return errors.Join(late...)
	}
	var closing errgroup.Group
	closing.SetLimit(adoptionsAtOnce)
	for _, m := range closed {
		for _, loss := range m.Owner.Failovers() {
			closing.Go(func() error { return p.cfg.Close(ctx, m.Slot, loss.Epoch) })
		}
	}
	if err := closing.Wait(); err != nil {
		return err
	}
	_, err := p.post(ctx, endpoint, protocol.Risk, taken(lifted))
	return errors.Join(append(late, err)...)
}

// takeBack adopts what a participant here has released of a slot since it was taken by force, where a move of it was undone: its open
// holds are nowhere else. false where nothing was: then the accounts are as they were taken, or not adopted yet.
func (p *Place) takeBack(ctx context.Context, part *registry.Participant, m engine.Move) (bool, error) {
	if !m.Owner.KeptSince() {
		return false, nil
	}
	raw, at, err := p.releasedBelow(ctx, part.Endpoints[p.cfg.Self], m)
	if err != nil || at < m.Owner.Seal.Epoch { // this region's epochs before the loss are below the lost one
		return false, err
	}
	return true, p.give(ctx, part, m, raw)
}

// taken is a list of slots with their epochs, as participants take it.
func taken(slots []home) map[string]any {
	out := make([]map[string]any, len(slots))
	for i, h := range slots {
		out[i] = map[string]any{"slot": h.Slot, "epoch": h.Epoch}
	}
	return map[string]any{"slots": out}
}
