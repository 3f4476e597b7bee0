package takeover

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file brings together what a slot's new owner needs after its region was lost (ADR 9): what the journal and the arbiter
// know of it, and when its accounts may be homes.

// arrivals is place.Config.Arrivals: what came is in the own journal, and where nobody wrote the seal, also at the arbiter.
func (s *Service) arrivals(ctx context.Context, moves []engine.Move) ([]engine.Arrival, error) {
	out := make([]engine.Arrival, len(moves))
	var forced, at []int
	marks, err := s.heads(ctx, moves)
	if slot.UnlessPartial(err) != nil { // A slot without a mark is checked below.
		return nil, err
	}
	// A chain that does not end at its seal may be past it, or contradict it.
	unsure := map[int]*slot.Seal{}
	for _, m := range moves {
		if seal := m.Owner.Seal; !seal.Forced || marks[[2]int{seal.Epoch.Region(), m.Slot}] != (head{seal.Seq, seal.Chain}) {
			unsure[m.Slot] = seal
		}
	}
	checks, err := s.Journal.CheckSeals(ctx, unsure)
	if err != nil {
		return nil, err
	}
	var carried errgroup.Group
	carried.SetLimit(8)
	for i, m := range moves {
		switch check, checked := checks[m.Slot]; {
		case checked && !check.Reached:
			out[i].Err = cmp.Or(check.Err, engine.ErrNotYet)
		case !m.Owner.Seal.Forced:
			carried.Go(func() error {
				out[i].Live, out[i].Err = s.Journal.Carried(ctx, m.Slot, m.Owner.Seal.Epoch)
				return nil
			})
		default:
			forced, at = append(forced, m.Slot), append(at, i)
		}
	}
	_ = carried.Wait() // Each arrival has its own error.
	found, err := s.readLost(ctx, forced, marks)
	if err != nil {
		return nil, err
	}
	for k, i := range at {
		out[i].Live, out[i].ReadLive, out[i].Err = found[k].records, found[k].withOpen, found[k].err
	}
	return out, nil
}

// readLost gives what is left in slots that were taken. What is to be posted of it is noted in the same go, and so are the other
// slots of which the journal has all, for accounts wait for all of them: what was read of those is given when they are asked
// for, once.
func (s *Service) readLost(ctx context.Context, slots []int, marks map[[2]int]head) ([]left, error) {
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	owners := s.Place.Owners()
	var wanted []int
	for _, n := range slots {
		if r, ok := p.read[n]; !ok || r.epoch != owners[n].Epoch {
			wanted = append(wanted, n)
		}
	}
	if len(wanted) > 0 {
		asked := len(wanted)
		for n, o := range owners {
			reached := o.Lost != 0 && o.Seal != nil && (o.Seal.Seq == 0 || marks[[2]int{o.Seal.Epoch.Region(), n}] == head{o.Seal.Seq, o.Seal.Chain})
			if reached && s.Journal.CheckSlot(n) == nil && p.epochs[n] != o.Epoch && !slices.Contains(wanted[:asked], n) {
				wanted = append(wanted, n)
			}
		}
		found, err := s.readPosts(ctx, owners, wanted)
		if err != nil {
			return nil, err
		}
		for i, n := range wanted {
			p.read[n] = readAt{owners[n].Epoch, found[i]}
		}
	}
	out := make([]left, len(slots))
	for i, n := range slots {
		out[i] = p.read[n].left
		delete(p.read, n)
	}
	return out, nil
}

// reached asks the journal, which may be opened later than the place is made.
func (s *Service) reached(ctx context.Context, n int, seal *slot.Seal) (bool, error) {
	return s.Journal.Reached(ctx, n, seal)
}

// head is where a chain ends, as seals say it.
type head struct {
	seq   uint64
	chain string
}

// heads gives where chains end in the own journal, by origin and slot, if any of the moves is forced: one look instead of many.
func (s *Service) heads(ctx context.Context, moves []engine.Move) (map[[2]int]head, error) {
	if !slices.ContainsFunc(moves, func(m engine.Move) bool { return m.Owner.Seal.Forced }) {
		return nil, nil
	}
	marks, err := s.Journal.Marks(ctx)
	out := make(map[[2]int]head, len(marks))
	for _, m := range marks {
		out[[2]int{m.Origin, m.Slot}] = head{m.Head.Seq, hex.EncodeToString(m.Head.Chain[:])}
	}
	return out, err
}

// left is what is to be driven on in a slot that was taken.
type left struct {
	records [][]byte
	// withOpen is set if the arbiter has open records in the slot. It returns all records, whereas records may omit undecided transactions.
	withOpen func(context.Context) ([][]byte, error)
	err      error
	// unposted is why it is not noted what is to be posted of them.
	unposted error
}

// posts are the effects of what was decided in slots that were taken, by the slot of their account: they are posted before
// the accounts may spend.
type posts struct {
	mu     sync.Mutex
	epochs [slot.Count]slot.Epoch // for which they are noted in owed
	owed   map[int][]*post
	read   map[int]readAt

	backlogs map[chain]backlog
	// accepted has the effects that the latest takeover has posted.
	accepted map[branchKey]bool
}

// readAt is what was read of a slot that was taken.
type readAt struct {
	epoch slot.Epoch
	left
}

type post struct {
	call    *engine.Call
	sent    bool
	done    bool
	refused bool
	// isUnproven marks the hold of a branch that a client has registered. Its try may have been refused, or never sent.
	isUnproven bool
	// deferred means that the last attempt was held back, such as by an open circuit breaker.
	deferred bool
	said     string // by the participant that does not take it
	// mayBeVoid forbids sending the call, because its record is corrupt.
	mayBeVoid bool
	// applied reports whether the applier has made the call meanwhile. It may be nil.
	applied func() bool
}

// ErrBehind: it is on its way.
var ErrBehind = errors.New("the copies do not have everything of the lost region yet")

// takenFrom gives the slots that were taken by force from a region and are not settled, whoever took them: accounts are touched from
// slots anywhere.
func takenFrom(owners *slot.Map, lost int) map[int]slot.Epoch {
	out := map[int]slot.Epoch{}
	for _, n := range takenSlots(owners, lost) {
		out[n] = owners[n].Epoch
	}
	return out
}

// takenSlots gives the slots of takenFrom, in order. It is asked for every slot that is adopted.
func takenSlots(owners *slot.Map, lost int) (out []int) {
	for n := range owners {
		if o := &owners[n]; o.Seal == nil && o.Lost != 0 && o.Lost.Region() == lost || o.Forced() && o.Seal != nil && o.Seal.Epoch.Region() == lost {
			out = append(out, n)
		}
	}
	return out
}

// readPosts reads what is left in slots that were taken, and notes what is to be posted of it where that is not noted; posts.mu is
// held.
func (s *Service) readPosts(ctx context.Context, owners *slot.Map, slots []int) ([]left, error) {
	p := &s.posts
	found, err := s.recovered(ctx, slots)
	if err != nil {
		return nil, err
	}
	for i, n := range slots {
		l := &found[i]
		if l.unposted = l.err; l.err != nil || p.epochs[n] == owners[n].Epoch {
			continue
		}
		if l.unposted = s.owe(n, l.records); l.unposted == nil {
			p.epochs[n] = owners[n].Epoch
		}
	}
	return found, nil
}

// owe notes the effects of a slot's records: all of them or none.
func (s *Service) owe(n int, records [][]byte) error {
	var all []*engine.Call
	for _, raw := range records {
		tx, err := record.Decode(raw)
		if err != nil {
			return err
		}
		if !tx.State.Phase.Commit() || tx.State.Mode != txn.ModeTCC {
			continue
		}
		calls, known := s.Applier.Posts(tx, n, s.Region)
		if !known {
			return fmt.Errorf("%w: a participant of %q is not registered", ErrBehind, string(tx.State.Gid))
		}
		all = append(all, calls...)
	}
	s.posts.add(all)
	return nil
}

// add needs p.mu.
func (p *posts) add(calls []*engine.Call) {
	for _, c := range calls {
		p.owed[c.AccountSlot] = append(p.owed[c.AccountSlot], &post{call: c})
	}
}

// post posts what is owed to accounts of a slot; nil when all of it is.
func (s *Service) post(owed []*post) error {
	s.call(owed)
	for _, p := range owed {
		if !p.done {
			return fmt.Errorf("%w: branch %s of %q is decided and not posted: %s", ErrBehind, p.call.Branch, string(p.call.Gid), p.said)
		}
	}
	return nil
}

// cut is place.Config.Cut.
func (s *Service) cut(ctx context.Context, n int, seal slot.Seal, rows []engine.Row, events []record.Event) ([]record.Event, error) {
	if len(rows)+len(events) == 0 {
		return s.Replica.Returned(ctx, n, seal)
	}
	was, err := s.Journal.Cuts(ctx, s.Place.Index())
	if err != nil {
		return nil, err
	}
	if was[n] != seal {
		// Until it is cut, no event of the owners behind the seal is applied here.
		if err := s.Journal.Append(ctx, rows); err != nil {
			return nil, err
		}
		if err := s.Journal.AppendEvents(ctx, events); err != nil {
			return nil, err
		}
	}
	return s.Replica.Returned(ctx, n, seal)
}

// noted is place.Config.Noted.
func (s *Service) noted(ctx context.Context, n int, gid txn.Gid) (bool, error) {
	list, err := s.Journal.Diverged(ctx, s.Place.Index(), n)
	for _, d := range list {
		if d.Gid == gid && d.SettledAt != 0 {
			return true, err
		}
	}
	return false, err
}

// closeDivergences is place.Config.Close.
func (s *Service) closeDivergences(ctx context.Context, n int, epoch slot.Epoch) error {
	list, err := s.Journal.Diverged(ctx, epoch.Region(), n)
	if err != nil {
		return err
	}
	for _, d := range list {
		if d.SettledAt != 0 || d.Sealed == 0 || d.Epoch > uint64(epoch) {
			continue
		}
		if err := s.Journal.SettleDivergence(ctx, d.ID, "recovery after the failover is complete"); err != nil {
			return err
		}
	}
	return nil
}

// Record is admin.Late's: what the store still has of a slot that was taken from this region, or what came past a seal.
func (s *Service) Record(ctx context.Context, gid txn.Gid) (*record.Tx, error) {
	raw, err := s.Store.Get(ctx, gid)
	if err != nil {
		return nil, err
	}
	if raw != nil {
		return record.Decode(raw)
	}
	dep := s.Place.Deployment()
	for i := range dep.Regions {
		if tx, err := s.DivergedDecision(ctx, i+1, slot.Of(string(gid)), gid); err != nil || tx != nil {
			return tx, err
		}
	}
	return nil, nil
}

// DivergedDecision gives a transaction as a region had decided it past a forced seal; nil where none is known.
func (s *Service) DivergedDecision(ctx context.Context, index, n int, gid txn.Gid) (*record.Tx, error) {
	list, err := s.Journal.Diverged(ctx, index, n)
	if err != nil {
		return nil, err
	}
	for _, d := range list {
		if d.Gid != gid {
			continue
		}
		e, err := record.DecodeEvent(d.Event)
		if format.MustKeep(err) {
			return nil, err // it may be a decision
		}
		if err == nil && e.Kind == record.KindDecision {
			return record.FromParts(e.Body, nil, e.Head, record.Head{}, e.Epoch, 0)
		}
	}
	return nil, nil
}

// DecidedPastSeal is place.Config.Decided.
func (s *Service) DecidedPastSeal(ctx context.Context, n int, gid txn.Gid) (*record.Tx, error) {
	return s.DivergedDecision(ctx, s.Place.Index(), n, gid)
}

// cancelFrom is place.Config.Cancel.
func (s *Service) cancelFrom(_ context.Context, m engine.Move, tx *record.Tx) error {
	st := &tx.State
	var cancels []posting.Record
	for i := range st.Branches {
		b := &st.Branches[i]
		if b.Unsent && s.isUnregistered(b.Cancel) { // An older coordinator may have sent the try since the participant was registered.
			continue
		}
		if !b.Message && b.Cancel != "" && st.Mode == txn.ModeTCC {
			cancels = append(cancels, posting.Routed(st, b, posting.Released, m.Owner.Epoch))
		}
	}
	return s.finish(cancels...)
}

func (s *Service) isUnregistered(address string) bool {
	participant, _ := s.Place.Registry().Table().Split(address)
	return participant == nil && strings.HasPrefix(address, registry.Scheme)
}

// endTry is place.Config.End.
func (s *Service) endTry(_ context.Context, m engine.Move, try recovery.Try, op txn.Op) error {
	b, goal := recovery.BranchOf(try), posting.Released
	if op == txn.OpConfirm {
		goal = posting.Posted
	}
	return s.finish(posting.Routed(&txn.State{Gid: try.Gid, Mode: txn.ModeTCC}, &b, goal, m.Owner.Epoch))
}

// finish ends branches whose decision is known.
func (s *Service) finish(records ...posting.Record) error {
	var owed []*post
	for i := range records {
		d := posting.Decide(records[i], posting.Evidence{}, posting.Finish)
		if d.Stop != "" {
			return &posting.Stop{Reason: d.Stop, Record: &records[i]}
		}
		owed = append(owed, &post{call: d.Calls[0]})
	}
	return s.post(owed)
}

// Post is admin.Late's. What an account has no money for any more at its home is refused there, and all of it can be repeated
// when the account was paid: past its limit in one region alone, its copies would never agree again (ADR 9).
func (s *Service) Post(ctx context.Context, tx *record.Tx) error {
	owner, err := s.Runner.Do(ctx, engine.Request{Gid: tx.State.Gid, Want: engine.WantAccepted})
	if err != nil {
		return fmt.Errorf("read it at its owner: %w", err)
	}
	settler, dep := s.Settler(), s.Place.Deployment()
	whole, err := settler.Merge(ctx, &owner.State, &tx.State)
	if errors.Is(err, settlement.ErrManual) {
		return cmp.Or(s.ListPartlyPosted(ctx, tx.State.Gid, err), fmt.Errorf("%w; %w", err, errListed))
	} else if err != nil {
		return err
	}
	regions := slices.Clone(dep.Members())
	if whole.BranchDigest() == owner.State.BranchDigest() { // Replication delivers it when a failed region returns.
		failed := settler.Owners.Unrecovered()
		regions = slices.DeleteFunc(regions, func(name string) bool { return name != s.Region && failed[dep.Index(name)] })
	}
	return settler.PostEverywhere(ctx, whole, regions)
}

// FindDoubts looks for what is in doubt in slots that this process holds.
func (s *Service) FindDoubts(ctx context.Context) {
	s.Place.FindDoubts(ctx, s.Runner.LocalSlots(), s.Runner.Do)
}
