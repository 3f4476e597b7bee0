package paths

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// ProbeEvery is how often a path without traffic is probed.
	ProbeEvery   = 5 * time.Second
	probeTimeout = 4 * time.Second
	// samplesAfterFailure keeps a failing process in sight, although a load balancer sends most probes to the others.
	samplesAfterFailure = 8
)

// Prober probes the paths from one coordinator to its own participants, and to every region that has slots. Set its fields, and call Run.
type Prober struct {
	Tracker *Tracker
	Region  string
	// Owners and Table return nil until the arbiter has answered.
	Owners func() *slot.Map
	Table  func() *registry.Table
	// Read asks for a transaction in a slot, on the way that requests take.
	Read func(ctx context.Context, n int) error
	// Participant probes a database's endpoint in a region, with the credentials of real calls.
	Participant func(ctx context.Context, database *registry.Participant, region string) (Health, error)

	mu sync.Mutex
	// failedSlots has the slot whose probe failed last, by region. It is probed again.
	failedSlots map[string]int
	// counted has what each process of this region's participants last reported.
	counted map[string]heard
	expiry  map[string]time.Time
}

type heard struct {
	ClientCounts
	at time.Time
	// recovering is whether a failover was unrecovered at that time.
	recovering bool
}

// Run probes until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	for delay.Wait(ctx, clock.UntilTick(ProbeEvery)) {
		canProbe := p.Owners() != nil && p.Table() != nil
		p.round(ctx, false)
		if canProbe {
			tasks.RoundEnded(ctx, nil) // A failed probe is a result.
		}
	}
}

// ProbeAll probes every path now.
func (p *Prober) ProbeAll(ctx context.Context) { p.round(ctx, true) }

func (p *Prober) round(caller context.Context, everyPath bool) {
	owners, table := p.Owners(), p.Table()
	if owners == nil || table == nil {
		return
	}
	ctx, cancel := context.WithTimeout(caller, probeTimeout)
	defer cancel()
	slots := map[string][]int{}
	for n, owner := range owners {
		if owner.Status == slot.Active {
			slots[owner.Region] = append(slots[owner.Region], n)
		}
	}
	var all sync.WaitGroup
	defer all.Wait()
	probe := func(key Key, always bool, run func() error) {
		if always || everyPath || p.Tracker.needsProbe(key) {
			all.Go(func() {
				if err := run(); caller.Err() == nil {
					p.Tracker.probed(key, err, everyPath)
				}
			})
		}
	}
	// A region without slots still takes requests. No call goes to its participants, so only what they say of their clients counts.
	for _, database := range table.Databases() {
		if len(slots[p.Region]) == 0 && database.Endpoints[p.Region] != "" {
			all.Go(func() { _ = p.probeParticipant(ctx, &database, p.Region, everyPath) })
		}
	}
	for home, owned := range slots {
		probe(Key{Transactions, p.Region, home, ""}, false, func() error { return p.probeSlot(ctx, owners, home, owned) })
		for _, database := range table.Databases() {
			if database.Endpoints[home] == "" {
				continue
			}
			// This region's participants are always asked, because their answers count their clients.
			probe(Key{Calls, p.Region, home, database.Name}, home == p.Region, func() error { return p.probeParticipant(ctx, &database, home, everyPath) })
		}
	}
}

func (p *Prober) probeSlot(ctx context.Context, owners *slot.Map, home string, owned []int) error {
	p.mu.Lock()
	n, again := p.failedSlots[home]
	p.mu.Unlock()
	if !again || owners[n].Region != home || owners[n].Status != slot.Active {
		n = owned[rand.IntN(len(owned))]
	}
	err := p.Read(ctx, n)
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.failedSlots, home); err != nil {
		if p.failedSlots == nil {
			p.failedSlots = map[string]int{}
		}
		p.failedSlots[home] = n
	}
	return err
}

// probeParticipant returns the worst result of its probes. Each reaches only one of the processes behind the participant's address.
func (p *Prober) probeParticipant(ctx context.Context, database *registry.Participant, home string, final bool) error {
	clients, samples := Key{Clients, p.Region, p.Region, database.Name}, 1
	if p.Tracker.hasFailures(Key{Calls, p.Region, home, database.Name}) || home == p.Region && p.Tracker.hasFailures(clients) {
		samples = samplesAfterFailure
	}
	reports, failures := make([]Health, samples), make([]error, samples)
	var all sync.WaitGroup
	for i := range samples {
		all.Go(func() { reports[i], failures[i] = p.Participant(ctx, database, home) })
	}
	all.Wait()
	if home == p.Region {
		p.noteAll(clients, reports, final)
	}
	return cmp.Or(failures...)
}

// noteAll takes what the processes of a participant in this region have reported.
func (p *Prober) noteAll(key Key, reports []Health, final bool) {
	var unready error
	observesClients := false
	for _, health := range reports {
		p.note(key, health)
		observesClients = observesClients || health.Clients != nil
		if health.Clients != nil && health.Clients.Unready != "" {
			unready = errors.New(health.Clients.Unready)
		}
	}
	if observesClients {
		p.Tracker.probed(key, unready, final)
	}
}

func (p *Prober) note(key Key, health Health) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counted == nil {
		p.counted, p.expiry = map[string]heard{}, map[string]time.Time{}
	}
	name, now := key.Participant, health.Clients
	if !health.CertificateExpiry.IsZero() {
		p.expiry[name] = health.CertificateExpiry
	}
	if now == nil {
		return
	}
	maps.DeleteFunc(p.counted, func(_ string, last heard) bool { return time.Since(last.at) > 10*Window })
	before, known := p.counted[name+" "+now.Process]
	if known && now.Succeeded+now.Failed+now.Waiting < before.Succeeded+before.Failed+before.Waiting { // Two probes have overtaken each other.
		return
	}
	recovering := anyRecovering(p.Owners())
	p.counted[name+" "+now.Process] = heard{*now, time.Now(), recovering}
	if !known && now.AgeMillis > Window.Milliseconds() { // Its counts are from an unknown time.
		return
	}
	more := outcomes{succeeded: now.Succeeded - before.Succeeded, failed: now.Failed - before.Failed, waiting: now.Waiting - before.Waiting}
	if now.LastFailureMillis > Window.Milliseconds() {
		more.failed = 0
	}
	if known && time.Since(before.at) > Window { // These waits are from an unknown time.
		more.waiting = 0
	}
	cause := now.Error
	if more.waiting > 0 && !recovering && !before.recovering {
		cause = "requests wait for a failed region's recovery, although no region is recovering"
		more.failed += more.waiting
		more.waiting = 0
	}
	p.Tracker.add(key, more, cause)
}

func anyRecovering(owners *slot.Map) bool {
	return owners != nil && slices.ContainsFunc(owners[:], func(owner slot.Owner) bool { return owner.Lost != 0 })
}

// CertificateExpiry returns when the certificates of this region's participants expire, as of their last handshakes.
func (p *Prober) CertificateExpiry() map[string]time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if table := p.Table(); table != nil {
		maps.DeleteFunc(p.expiry, func(name string, _ time.Time) bool { return table.Named(name) == nil })
	}
	return maps.Clone(p.expiry)
}
