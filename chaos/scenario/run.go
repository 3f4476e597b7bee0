package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/workload"
	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	warmUp         = 3 * time.Second
	inFlightNeeded = 10
	rateNeeded     = 40.0 // decisions a second before the fault, on the reference machine
	rateBack       = 0.8  // of it, after the healing
	backLimit      = 15 * time.Second
	quietLimit     = 30 * time.Second
	// A little more than what the checkers I14 and I4 want.
	operationsWanted = 550
	abortsWanted     = 60
	afterMin         = 2 * time.Second
	snapshotEvery    = 250 * time.Millisecond
	reachEvery       = time.Second
	glimpseEvery     = 2 * time.Second
	glimpseShare     = 20              // a look takes no more than this part of the time, however slow the database is
	transactionLimit = 3 * time.Second // what is not decided by then is aborted
	globalPercent    = 12              // of the transactions
)

// running is one scenario under way.
type running struct {
	s   Scenario
	o   Options
	d   *proc.Deployment
	own *proc.Server // that the scenario may kill; nil: it has none
	log *history.Log
	// recovering is set from the healing until the load is back.
	recovering atomic.Bool
	// clients are the load; nil of another system.
	clients *workload.Load
	// requests is nil unless a topology lists any. application has what their rehearsal has found.
	requests    *workload.Requests
	application check.Application
	env         fault.Env
	res         Result
	win         check.Window
	// until is when the fault began to heal; plan is what was drawn.
	until int64
	plan  *Schedule
	// crashes are those that a fault made one after another, within win.
	crashes []check.Window
	// host is how fast the cores are; costBefore is what it said while the rate before the fault was taken.
	host       yardstick
	costBefore time.Duration

	mu     sync.Mutex
	snaps  []check.Snapshot
	reach  []check.Reach
	seen   []check.Glimpse
	lagged int

	dir      string            // of the processes; it is gone afterwards
	usual    int               // lag before the fault
	before   map[string]uint64 // raft terms at the beginning, by cluster
	relisted int
	plants   []check.Plant
	givenUp  []string // transactions
	// broken are promises that the product broke while the fault was healed.
	broken []*fault.Broken
}

func (r *running) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * max(1, r.o.Slow))
}

// runOnce makes one attempt at a scenario.
func runOnce(ctx context.Context, s Scenario, o Options) (res Result) {
	began := time.Now()
	r := &running{s: s, o: o, log: history.New(), res: Result{ID: s.ID, Title: s.Title, Seed: o.Seed, Survive: s.Survive}}
	defer func() {
		if p := recover(); p != nil {
			res = r.res
			res.Harness, res.Verdict = fmt.Sprintf("panic: %v", p), check.Inconclusive
		}
		res.Seconds = time.Since(began).Seconds()
	}()
	if why := r.lacks(); why != "" {
		r.res.Verdict, r.res.Reasons = check.Skipped, []string{"skipped: " + why}
		return r.res
	}
	if err := fresh(o.Dir); err != nil {
		r.res.Harness, r.res.Verdict = err.Error(), check.Inconclusive
		return r.res
	}
	evidence, err := r.play(ctx)
	// A violation counts more than that the suite could not go on: it may be why.
	if b := (*fault.Broken)(nil); errors.As(err, &b) {
		r.broken, err = append(r.broken, b), nil
	} else if err != nil {
		r.res.Harness = strings.ReplaceAll(err.Error(), r.dir, o.Dir) // the processes' output was copied there
	}
	r.judge(evidence)
	for _, b := range r.broken {
		r.res.Checks = append(r.res.Checks, check.Broken(b.Promise, b.Err))
	}
	r.res.Settle()
	// Also of a run that was broken off: a red that nobody can look at, or make again, is half of one.
	if evidence != nil {
		if err := evidence.Save(o.Dir); err != nil {
			r.res.Harness = err.Error()
		}
	}
	if r.plan != nil {
		if err := r.plan.Save(o.Dir); err != nil {
			r.res.Harness = err.Error()
		}
	}
	return r.res
}

// judge has the checkers look at what was left: all of them, also where the suite failed after everything had been read.
func (r *running) judge(e *check.Evidence) {
	switch {
	case e == nil:
	case e.Part:
		r.res.Checks = check.AtAnyTime(e)
	default:
		r.res.Checks, r.res.Rare = check.All(e, r.s.Arms), check.Sometimes(e)
		r.res.Times = times(e, &r.win, time.Now().Add(-time.Duration(r.log.Now())))
		if r.s.Clocks || r.win.Erased != "" {
			r.res.Times.Ended = nil
		}
	}
}

// fresh takes away what an earlier run has left in a directory that is a scenario's alone, and would be judged as this one's.
func fresh(dir string) error {
	for _, of := range []string{"*.json", "*.jsonl", "*.log"} {
		old, err := filepath.Glob(filepath.Join(dir, of))
		for _, path := range old {
			err = errors.Join(err, os.Remove(path))
		}
		if err != nil {
			return fmt.Errorf("what an earlier run has left: %w", err)
		}
	}
	return nil
}

// play makes the deployment, does everything to it, and reads what it left.
func (r *running) play(ctx context.Context) (e *check.Evidence, err error) {
	if r.o.System != nil {
		return r.playOther(ctx)
	}
	cfg := proc.Config{Bin: r.o.Bin, Env: r.o.Env, Pair: r.s.Pair, Three: r.s.Three, Five: r.s.Five, Brokers: r.s.Brokers, Reserve: r.s.AtRisk, Clocks: r.s.Clocks, Volumes: r.volumes(), Syncs: r.s.Syncs, Participant: r.o.Participant, Currencies: !r.s.isCareless, Now: r.log.Now}
	cfg.Production = r.o.Production
	cfg.Survive = r.s.Survive
	if r.s.retries != nil {
		cfg.Reserve, cfg.Currencies = true, false
	}
	if r.s.Previous {
		cfg.Previous = r.o.Previous
	}
	if cfg.Dir, err = os.MkdirTemp("", "lockstep-chaos-"); err != nil {
		return nil, err
	}
	r.dir = cfg.Dir
	defer func() { err = errors.Join(err, os.RemoveAll(cfg.Dir)) }()
	if err := os.MkdirAll(r.o.Dir, 0o755); err != nil {
		return nil, err
	}
	// Coordinators of a chaos build write their transitions there, for conform; others do not know the variable.
	cfg.Env = append(append([]string(nil), cfg.Env...), "LOCKSTEP_TRACE="+r.o.Dir)
	end, err := r.server(ctx)
	defer func() { err = errors.Join(err, end()) }()
	if err != nil {
		return nil, fmt.Errorf("the database server did not start: %w", err)
	}
	drop, err := r.databases(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, drop()) }()
	r.d, err = proc.New(ctx, cfg)
	defer func() {
		err = errors.Join(err, r.d.Close())
		err = errors.Join(err, proc.KeepLogs(cfg.Dir, r.o.Dir))
	}()
	if err != nil {
		r.res.Unstarted = true
		return nil, fmt.Errorf("the deployment did not start: %w", err)
	}
	if r.s.Survive {
		if _, err := r.d.AwaitSurvival(ctx, r.scaled(2*time.Minute), proc.Survival.IsSettled); err != nil {
			return nil, fmt.Errorf("the deployment did not enter --survive region: %w", err)
		}
	}
	endTurn := func() {}
	if r.o.Turn != nil {
		endTurn = r.o.Turn()
	}
	if r.s.isCareless {
		return nil, r.playCareless(ctx)
	}
	if r.s.retries != nil {
		return nil, r.playRetries(ctx)
	}
	r.env = fault.Env{Deployment: r.d, Log: r.log, Server: r.own, Slow: r.o.Slow, Seed: r.o.Seed, Draws: r.draws(), Dir: r.o.Dir}
	if err := r.s.Fault.Available(r.env); err != nil {
		return nil, err
	}
	if err := r.underCheckedLoad(ctx); r.res.Unstarted {
		return nil, err
	} else if errors.Is(err, errRehearsalFailed) {
		r.res.Effective.What, r.res.Recovered.What = "none was injected, because "+err.Error(), "does not apply"
		return r.soFar(ctx)
	} else if err != nil {
		e, serr := r.soFar(ctx)
		return e, errors.Join(r.res.unlessAborted(err), serr)
	}
	endTurn()
	if err := r.awaitRejoin(ctx); err != nil { // The checkers of the final state would take moving slots for violations.
		r.res.inconclusive("a region has not rejoined after the load: %v", err)
		return r.soFar(ctx)
	}
	r.quiet(ctx)
	return r.read(ctx)
}

// underLoad runs the load and, in it, the fault.
func (r *running) underLoad(ctx context.Context) error {
	o := workload.Options{Seed: r.o.Seed, Lanes: r.o.Lanes, TryLimit: r.s.TryLimit, Timeout: transactionLimit, RetryLimit: 2, Repeats: !r.s.Lost, Global: globalPercent, Survive: r.s.Survive}
	if o.TryLimit == 0 {
		o.TryLimit = time.Second
	}
	o.Extras, o.Requests = r.o.Participant != nil, r.requests
	o.TryLimit <<= r.o.stretch
	o.Timeout <<= r.o.stretch
	o.Patience = workload.AnswerLimit << r.o.stretch
	load, leave, err := r.load(ctx, o)
	defer leave()
	if err != nil {
		return err
	}
	r.clients = load
	r.before = r.terms(ctx)
	stop := r.snapshots(ctx)
	defer stop()
	defer r.followHost(ctx)()
	defer r.watchStatus(ctx)()
	if r.o.Schedule != nil {
		return r.again(ctx, load)
	}
	if load != nil {
		defer func() { r.plan = r.schedule(load) }()
	}
	if err := r.warm(ctx); err != nil {
		return err
	}
	active, err := r.inject(ctx)
	if active != nil {
		defer func() {
			if cerr := active.Cleanup(); cerr != nil {
				r.o.Say("%s: clean up: %v", r.s.ID, cerr)
			}
		}()
	}
	if err != nil {
		return err
	}
	if err := r.faulty(ctx, active); err != nil || !r.o.patient() {
		return err
	}
	return r.exercise(ctx)
}

// usualLags of before are no lag that a fault has made: the journals always differ by what is on its way.
const usualLags = 2

// inject injects the scenario's fault.
func (r *running) inject(ctx context.Context) (fault.Active, error) {
	r.usual = r.lag(ctx)
	f := r.s.Fault
	if r.o.Disabled {
		f = fault.Disabled{Fault: f}
	}
	r.win = check.Window{Fault: f.Name(), InFlight: len(r.log.Flying()), Crash: r.s.Crash, Drift: r.s.Drift, Lost: r.s.Lost || r.s.Survive, Injected: r.log.Now()}
	r.res.InFlight = r.win.InFlight
	r.rage(true)
	active, err := f.Inject(ctx, r.env)
	if err != nil {
		return active, fmt.Errorf("inject %s: %w", f.Name(), err)
	}
	return active, nil
}

// warm waits for the load to be what it is to be.
func (r *running) warm(ctx context.Context) error {
	need := r.wanted(cmp.Or(r.o.Rate, rateNeeded) / max(1, r.o.Slow))
	// The first answers come when the coordinators have heard of the wallets and of their slots, and a database is slow at first.
	limit := time.Now().Add(r.scaled(20 * time.Second))
	for history.Rate(r.log.Ops(), r.log.Now()-1e9, r.log.Now()) < need && time.Now().Before(limit) {
		if !delay.Wait(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	for { // One fast second does not end a JVM's warm-up. The fault follows the first whole period that is fast enough.
		from := r.log.Now()
		if !delay.Wait(ctx, warmUp) {
			return ctx.Err()
		}
		for end := time.Now().Add(5 * time.Second); len(r.log.Flying()) < inFlightNeeded && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		r.res.Rate, r.costBefore = history.Rate(r.log.Ops(), from, r.log.Now()), r.host.cost(from, r.log.Now())
		if r.res.Rate >= need {
			return nil
		}
		if time.Now().After(limit) {
			r.res.inconclusive("%.1f decisions a second before the fault, %.0f are needed", r.res.Rate, need)
			return nil
		}
	}
}

// wanted is how many decisions a second are wanted on this machine, where an idle one must have so many.
func (r *running) wanted(idle float64) float64 {
	if r.o.Shared {
		return min(idle, 1)
	}
	return idle
}

// faulty proves the fault, heals it, and waits for the load to be back.
func (r *running) faulty(ctx context.Context, active fault.Active) (err error) {
	if r.win.InFlight < inFlightNeeded {
		r.res.inconclusive("%d transactions in flight at the injection, %d are needed", r.win.InFlight, inFlightNeeded)
	}
	r.struck(active)
	r.res.Effective, err = active.Effective(ctx)
	if b := (*fault.Broken)(nil); errors.As(err, &b) {
		r.broken = append(r.broken, b) // the fault has bitten, and what is promised under it was not kept
	} else if err != nil {
		r.res.inconclusive("%v", err)
	}
	r.o.Say("%s: %s", r.s.ID, r.res.Effective.What)
	if !delay.Wait(ctx, r.s.Hold) {
		return ctx.Err()
	}
	if err := r.heal(ctx, active); err != nil {
		return err
	}
	r.stormed()
	r.recovering.Store(true)
	defer r.recovering.Store(false)
	for {
		now := r.log.Now()
		r.res.Back = float64(now-r.win.Healed) / 1e9
		whole := now-r.win.Healed >= 1e9 // what was held up comes at once: a part of a second says nothing
		if whole {
			r.res.second(history.Rate(r.log.Ops(), now-1e9, now), r.host.slowdown(r.costBefore, now-1e9, now))
		}
		want := r.res.rateWanted()
		if r.o.patient() {
			want = r.wanted(want)
		}
		back := whole && r.res.RateAfter >= want
		if r.res.Back > afterMin.Seconds() && (r.o.Brief || back && r.enough()) {
			return nil
		}
		if late := r.res.Back > r.scaled(backLimit).Seconds(); late && r.res.RateAfter >= r.wanted(want) {
			return nil // what was too little is for the arming conditions to say
		} else if late {
			r.res.inconclusive("%.0f decisions a second at most within %.0f s of the healing, %.0f before the fault, %.0f wanted", r.res.RateAfter, r.res.Back, r.res.Rate, want)
			return nil
		}
		if !delay.Wait(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// second keeps the best second after the healing, each judged by how much slower the host was in it than before the fault.
func (r *Result) second(rate, slowdown float64) {
	if rate*slowdown > r.RateAfter*r.HostSlowdown {
		r.RateAfter, r.HostSlowdown = rate, slowdown
	}
}

// rateWanted is how many decisions in that second are a load that is back.
func (r *Result) rateWanted() float64 { return rateBack * r.Rate / max(1, r.HostSlowdown) }

// struck notes the crashes that a fault made one after another.
func (r *running) struck(active fault.Active) {
	if several, ok := active.(interface{ Crashes() []fault.Crash }); ok {
		for _, c := range several.Crashes() {
			r.crashes = append(r.crashes, check.Window{Fault: c.Name, Injected: c.At, Healed: c.Back, Crash: true})
		}
	}
}

// heal takes the fault away and proves that.
func (r *running) heal(ctx context.Context, active fault.Active) error {
	r.win.AtHeal, r.lagged = r.flying(ctx), max(0, r.lag(ctx)-usualLags*r.usual)
	if b, ok := active.(interface{ Behind() int }); ok {
		r.lagged += b.Behind()
	}
	r.until = r.log.Now()
	r.rage(false)
	if err := active.Recover(ctx); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	var err error
	r.res.Recovered, err = r.recovered(ctx, active)
	if b := (*fault.Broken)(nil); errors.As(err, &b) {
		r.broken = append(r.broken, b)
	} else if err != nil {
		r.res.inconclusive("healing: %v", err)
	}
	if p, ok := active.(interface{ Plants() []check.Plant }); ok {
		r.plants = p.Plants()
	}
	if g, ok := active.(interface {
		Erased() (region string, at int64)
		GivenUp() []string
	}); ok {
		r.win.Erased, r.win.Gone = g.Erased()
		r.givenUp = g.GivenUp()
	}
	if x, ok := active.(interface{ Exposure() *check.Exposure }); ok {
		r.win.Exposure = x.Exposure()
	}
	if s, ok := active.(interface{ Faults() int }); ok {
		r.win.Faults = s.Faults()
	}
	r.win.Repeated, r.win.Snapshots = int(r.res.Effective.Counts["again"]), int(r.res.Recovered.Counts["snapshots"])
	if c, ok := active.(interface{ Relisted() int }); ok {
		r.relisted = c.Relisted()
	}
	if f, ok := active.(interface{ Fleeting() (string, int64, int64) }); ok {
		r.forget(f.Fleeting())
	}
	r.win.Healed = r.log.Now()
	return nil
}

// forget leaves out how far a region's journal was at a time when it showed what was not on its disk.
func (r *running) forget(region string, from, to int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reach = slices.DeleteFunc(r.reach, func(one check.Reach) bool { return one.Region == region && one.At >= from && one.At <= to })
}

// enough says that the load has done what the checkers that it arms want.
func (r *running) enough() bool {
	ops := r.log.Ops()
	aborted, asked := 0, 0
	for _, op := range ops {
		if op.Kind != history.Abandon && op.Outcome == history.OK {
			asked++
		}
		if op.Kind != history.Read && op.Value == history.Aborted {
			aborted++
		}
	}
	return asked >= operationsWanted && aborted >= abortsWanted && r.hasEveryRequestCommitted(ops)
}
