// Package place is a region's place among the others: it follows the arbiter, hands requests over borders, and moves slots'
// accounts at the region's participants. It is what the engine's coordinators ask (engine.Regions).
//
// The law it keeps: it only ever says what the arbiter said or a participant answered; where it does not know, it says so
// and changes nothing. Every step can be repeated.
//
// It is tested by two regions of real coordinators and participants around a real arbiter. Source: ADR 8.
package place

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Config of a Place.
type Config struct {
	// Self is this region's name.
	Self     string
	Topology *topology.File
	Arbiter  *arbiter.Arbiter
	// Forward hands a request to a coordinator at a gRPC address.
	Forward engine.Forwarder
	// Arrivals is engine.Regions's, but for the own heads.
	Arrivals func(ctx context.Context, moves []engine.Move) ([]engine.Arrival, error)
	// Reached says whether this region's journal has everything up to a seal of a slot.
	Reached func(ctx context.Context, n int, seal *slot.Seal) (bool, error)
	// Cut is engine.Regions's, on the region's journal and what publishes it.
	Cut func(ctx context.Context, n int, seal slot.Seal, rows []engine.Row, events []record.Event) ([]record.Event, error)
	// CaughtUp is nil when the copies here have everything up to all seals of the region that a slot was taken from, and all
	// that was decided there and touches accounts of the slot, except for the effects that Unapplied returns.
	CaughtUp func(ctx context.Context, m engine.Move) error
	// Unapplied returns the committed effects that accounts of a slot still lack after CaughtUp. It may be nil.
	Unapplied func(n int) []applier.Failure
	// Post posts the effects of all branches of a committed transaction to all copies that do not have them, from its record.
	// It may be repeated.
	Post func(ctx context.Context, tx *record.Tx) error
	// Cancel cancels all branches of an aborted transaction from its record, in the slot's epoch. It may be repeated.
	Cancel func(ctx context.Context, m engine.Move, tx *record.Tx) error
	// End ends a try by its name: op is confirm or cancel. It may be repeated.
	End func(ctx context.Context, m engine.Move, try recovery.Try, op txn.Op) error
	// CheckEvidence fails if a confirmed branch must not commit a transaction in doubt. It may be nil.
	CheckEvidence func(ctx context.Context, gid txn.Gid) error
	// AltersPostings reports whether a record lacks or alters a branch that is posted under its gid. It may be nil.
	AltersPostings func(ctx context.Context, record *txn.State) (bool, error)
	// ListPartlyPosted stores a finding that needs manual review. If it is nil, the transaction stays listed as divergent.
	ListPartlyPosted func(ctx context.Context, gid txn.Gid, cause error) error
	// Survive makes ConfirmOwners ask the arbiter even before this process has seen a strict epoch.
	Survive bool
	// WatchDelivery, unless nil, sees each delivery of a few account definitions to another region. The function that it returns gets the result.
	WatchDelivery func(participant, region string) func(error)
	// Databases may be nil.
	Databases Databases
	// RoundEnded gets the result of each round of a background loop, with the context that the loop was given. It may be nil.
	RoundEnded func(context.Context, error)
	// OutcomesLast is well below the time for which the regions keep outcomes. A younger commit that its owner lacks is a lost one.
	OutcomesLast time.Duration
	// SkipCommitChecks lets replicated databases take calls at unregistered addresses, and leaves stray holds open.
	SkipCommitChecks bool
	// Noted says that an operator has settled what diverges of a transaction, outside of it.
	Noted func(ctx context.Context, n int, gid txn.Gid) (bool, error)
	// Decided gives this region's own decision of a transaction that was past a forced seal, as its journal had it; nil where it had
	// none.
	Decided func(ctx context.Context, n int, gid txn.Gid) (*record.Tx, error)
	// Ended is engine.Regions's.
	Ended func(ctx context.Context, gid txn.Gid) (string, error)
	// Close notes that the divergences of a slot's events of an epoch and before are worked off.
	Close func(ctx context.Context, n int, epoch slot.Epoch) error
	// AllAdoptLive reports whether every coordinator of the deployment can adopt a live release. nil means no.
	AllAdoptLive func() bool
	// HTTP calls participants; nil is a client with a timeout of 10 s.
	HTTP *http.Client
	// Dial connects to a gRPC participant for a probe. It may be nil.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Log gets what changes; nil discards.
	Log *slog.Logger
}

// Place is engine.Regions. Make it with New, then Run it. Safe for concurrent use.
type Place struct {
	cfg      Config
	index    int
	dep      arbiter.Deployment
	registry *registry.Registry
	owners   atomic.Pointer[slot.Map]
	heard    atomic.Int64 // unix milliseconds
	restored atomic.Bool
	adopted  atomic.Bool // since repairAdoptions last checked
	usage    atomic.Pointer[engine.Usage]
	next     atomic.Uint64
	lost     atomic.Pointer[[slot.Count]*slot.Seal]

	regionsMu sync.RWMutex // guards dep and cfg.Topology

	mu       sync.Mutex
	changed  chan struct{}
	diverged map[txn.Gid]Diverged

	partial      partialAdoptions
	epochs       batching.Merger[slot.Epoch] // by slot
	healthChecks singleflight.Group          // by endpoint
	moving       sync.Map                    // queue of awaitTurn -> chan struct{}, a semaphore
	demotions    sync.Map                    // endpoint -> *batching.Merger
	// demotedAt has the time of each endpoint's last successful demotion.
	demotedAt    sync.Map
	relayResults sync.Map // relay -> the error of its last pass, or nil
	undelivered  sync.Map // relay -> []AccountProblem
	strictStores sync.Map // participant -> definitionPage.Strict
}

var _ engine.Regions = (*Place)(nil)

// New asks the arbiter for the deployment: arbiter.ErrNoDeployment, or an error when this region is not part of it.
func New(ctx context.Context, cfg Config) (*Place, error) {
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Timeout: 10 * time.Second}
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	dep, err := cfg.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	index := dep.Index(cfg.Self)
	if index == 0 {
		return nil, fmt.Errorf("region: %q is not one of the deployment's regions %v", cfg.Self, dep.Regions)
	}
	if dep.WasRemoved(cfg.Self) {
		return nil, fmt.Errorf("region %s: %w", cfg.Self, arbiter.ErrRemoved)
	}
	p := &Place{cfg: cfg, index: index, dep: dep, registry: registry.New(cfg.Arbiter, cfg.Log), changed: make(chan struct{}), diverged: map[txn.Gid]Diverged{}}
	p.epochs.Fetch, p.epochs.Timeout = p.readEpochs, confirmTimeout
	p.heard.Store(time.Now().UnixMilli())
	return p, nil
}

// ArbiterRestored reports whether the arbiter has older owners than this process has seen.
func (p *Place) ArbiterRestored() bool { return p.restored.Load() }

// Run follows the arbiter until ctx ends.
func (p *Place) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { p.registry.Run(ctx) })
	wg.Go(func() { p.introduce(ctx) })
	wg.Go(func() { p.followLosses(ctx) })
	wg.Go(func() { p.followUsage(ctx) })
	wg.Go(func() { p.repairAdoptions(ctx) })
	heard := func(askedAt time.Time) {
		p.heard.Store(askedAt.UnixMilli())
		p.roundEnded(ctx, nil)
	}
	said := false
	p.cfg.Arbiter.FollowOwners(ctx, func(m *slot.Map) {
		back := keepNewer(m, p.owners.Load())
		if back > 0 && !said {
			p.cfg.Log.Error("the arbiter reports an older state than before, so it was restored from a backup; using the last known state; next: lockstep region restored --context FILE", "slots", back)
		}
		said = back > 0
		p.restored.Store(said)
		p.owners.Store(m)
		p.mu.Lock()
		close(p.changed)
		p.changed = make(chan struct{})
		p.mu.Unlock()
	}, heard)
	wg.Wait()
}

// keepNewer puts the owners that were known back into m where its epochs are lower, and counts them. Epochs only grow: an arbiter
// that says less is one of before, and has yet to be told what was seen since (region restored asks this process too).
func keepNewer(m, known *slot.Map) (back int) {
	if known == nil {
		return 0
	}
	for n := range m {
		if m[n].Epoch < known[n].Epoch {
			m[n] = known[n]
			back++
		}
	}
	return back
}

// Self is engine.Regions's.
func (p *Place) Self() string { return p.cfg.Self }

// Index is engine.Regions's.
func (p *Place) Index() int { return p.index }

// Deployment is what the arbiter said at the start, or at the last SetRegions.
func (p *Place) Deployment() arbiter.Deployment {
	p.regionsMu.RLock()
	defer p.regionsMu.RUnlock()
	return p.dep
}

// Owners is engine.Regions's.
func (p *Place) Owners() *slot.Map { return p.owners.Load() }

// Registry is the participants, kept up to date.
func (p *Place) Registry() *registry.Registry { return p.registry }

// Heard is when the arbiter last answered, in unix milliseconds; 0 never.
func (p *Place) Heard() int64 { return p.heard.Load() }

// Changed is engine.Regions's.
func (p *Place) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

// Forward is engine.Regions's: any coordinator of the region will do, so that each attempt takes the next.
func (p *Place) Forward(ctx context.Context, region string, req engine.Request) (engine.Reply, error) {
	to := p.Topology().Regions[region].Grpc
	if len(to) == 0 {
		return engine.Reply{}, fmt.Errorf("%w: the regions file has no address for region %q", engine.ErrUnavailable, region)
	}
	addr := to[int(p.next.Add(1))%len(to)]
	rep, err := p.cfg.Forward.Forward(ctx, engine.Member{ID: region, GRPC: addr}, req)
	if status.Code(err) == codes.Unavailable {
		err = &engine.UnreachableError{Region: region, Err: err}
	}
	return rep, err
}

// Ended is engine.Regions's.
func (p *Place) Ended(ctx context.Context, gid txn.Gid) (string, error) { return p.cfg.Ended(ctx, gid) }

// Generations is engine.Regions's.
func (p *Place) Generations(ctx context.Context) (map[int]int64, error) {
	var owners errgroup.Group // A generation that is read too early only makes a decision fail.
	owners.Go(func() error { return p.awaitOwners(ctx) })
	generations, err := p.cfg.Arbiter.Generations(ctx)
	if err := errors.Join(err, owners.Wait()); err != nil {
		return nil, err
	}
	return generations, nil
}

// Decide is engine.Regions's.
func (p *Place) Decide(ctx context.Context, d engine.GlobalDecision) ([]byte, error) {
	if d.Generation < 0 { // the arbiter was not heard when the slot was taken: taking it again helps once it is
		if _, err := p.cfg.Arbiter.Generation(ctx, d.Slot); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: the arbiter was not heard when it was", engine.ErrOutdated)
	}
	write := arbiter.Decision{Slot: d.Slot, Gid: string(d.Gid), Epoch: slot.Epoch(d.Epoch), Generation: d.Generation, Body: d.Body, Term: int64(d.OpenTerm)}
	var stands []byte
	var err error
	if version := cmp.Or(d.OpenVersion, d.OpenBranches); version > 0 {
		stands, err = p.cfg.Arbiter.KeepOpen(ctx, write, write.Term, version)
	} else {
		stands, err = p.cfg.Arbiter.Decide(ctx, write)
	}
	if arbiter.Certain(err) {
		err = fmt.Errorf("%w: %w", engine.ErrOutdated, err)
	}
	return stands, err
}

// Remove is engine.Regions's.
func (p *Place) Remove(ctx context.Context, n int, epoch uint64, generation int64, gids []txn.Gid) (int64, error) {
	names := make([]string, len(gids))
	for i, g := range gids {
		names[i] = string(g)
	}
	return p.cfg.Arbiter.Remove(ctx, n, slot.Epoch(epoch), generation, names)
}

// Seal is engine.Regions's.
func (p *Place) Seal(ctx context.Context, m engine.Move, seal *slot.Seal) error {
	to, err := m.Owner.Close(seal)
	if err != nil {
		return err
	}
	return p.change(ctx, m, to)
}

// SealAll is Seal for up to arbiter.MaxChanges slots in one write. If one of them has changed, it seals the others one by one.
func (p *Place) SealAll(ctx context.Context, moves []engine.Move, seals []*slot.Seal) error {
	changes := make([]arbiter.Change, len(moves))
	for i, m := range moves {
		to, err := m.Owner.Close(seals[i])
		if err != nil {
			return err
		}
		changes[i] = arbiter.Change{Slot: m.Slot, From: m.Owner, To: to}
	}
	writing, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := p.cfg.Arbiter.Change(writing, changes...); !errors.Is(err, arbiter.ErrChanged) {
		return err
	}
	var writes errgroup.Group
	for i, m := range moves {
		writes.Go(func() error { return p.change(ctx, m, changes[i].To) })
	}
	return writes.Wait()
}

// Undo is engine.Regions's.
func (p *Place) Undo(ctx context.Context, m engine.Move) error {
	to, err := m.Owner.Undo()
	if err != nil {
		return err
	}
	return p.change(ctx, m, to)
}

// change writes a slot's next owner. Where somebody else was faster, theirs stands and is soon heard of.
func (p *Place) change(ctx context.Context, m engine.Move, to slot.Owner) error {
	cctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := p.cfg.Arbiter.Change(cctx, arbiter.Change{Slot: m.Slot, From: m.Owner, To: to})
	if errors.Is(err, arbiter.ErrChanged) {
		p.cfg.Log.Info("a slot's owner was changed by somebody else", "slot", m.Slot, "err", err)
		return nil
	}
	return err
}

// Resolve gives a branch call the address and the epoch of its account's home; see registry.Table.Resolve.
func (p *Place) Resolve(c *engine.Call) (*engine.Call, error) {
	if c.OpWord == applier.OpWord || c.OpWord == applier.HoldWord {
		return c, nil // to this region's copies, wherever the home is
	}
	m := p.owners.Load()
	if m == nil {
		return nil, errors.New("the slots' owners are not known yet")
	}
	table := p.registry.Table()
	if table == nil {
		return nil, errUnknown
	}
	t, err := p.route(table, c, m)
	if err != nil {
		return nil, err
	}
	at := *c
	at.Fenced = t.Participant != nil && t.Participant.Can != nil && t.Participant.Can.Fenced
	at.URL, at.AccountSlot, at.AccountEpoch = t.URL, t.Slot, uint64(t.Epoch)
	at.Promoted = t.Participant != nil && m[t.Slot].Forced() && t.Participant.EffectivePlacement() == registry.Replicated
	at.Unregistered = t.Participant == nil && !p.cfg.SkipCommitChecks && len(table.Replicated()) > 0
	if t.Participant != nil {
		at.Participant = t.Participant.Name
	}
	if cancelsByName(c, t.Participant) {
		at.ByName = registry.Scheme + t.Participant.DatabaseOf(t.Slot).Name + protocol.Settle
		at.Account = table.Account(c.URL, c.Account, c.Payload)
	}
	if at.PossibleAliases = nil; at.Unregistered && c.Op == txn.OpCancel && !c.WasTried && !strings.HasSuffix(c.URL, protocol.Settle) {
		at.PossibleAliases = table.PossibleEndpoints(c.URL)
	}
	if path, posts := fromRecord(c, &t); posts && m[t.Slot].Forced() {
		posting.AsApply(&at, path)
	}
	if t.Slot == c.Slot {
		at.AccountEpoch = c.Epoch // what the holder was begun with; the arbiter's word may be newer
	}
	return &at, nil
}

// cancelsByName reports whether a call is a cancel that its participant could also carry out without its address and payload.
func cancelsByName(c *engine.Call, p *registry.Participant) bool {
	return c.Op == txn.OpCancel && p != nil && p.Can != nil && p.Can.Settle && p.EffectivePlacement() == registry.Replicated && !strings.HasSuffix(c.URL, protocol.Settle)
}

// fromRecord gives the address where a confirm is posted from its record: what was tried in a region that was lost has no hold
// in the account's new home. It posts the hold where there is one, behind confirm's barrier key (ADR 9).
func fromRecord(c *engine.Call, t *registry.Target) (string, bool) {
	if c.Op != txn.OpConfirm || t.Participant == nil || t.Participant.Can == nil || !t.Participant.Can.Apply {
		return "", false
	}
	address := protocol.Sibling(t.URL, protocol.OpConfirm, protocol.OpApply)
	return address, address != ""
}
