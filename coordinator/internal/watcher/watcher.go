// Package watcher runs the decisions of package survival in a coordinator: it reports, observes, and starts one action at a time.
package watcher

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/survival"
)

const (
	reportEvery = time.Second
	probeEvery  = 2 * time.Second
	// roundTimeout leaves time to ask another member of the arbiter before this coordinator counts as silent.
	roundTimeout = 1500 * time.Millisecond
	// retryPause follows a failed action other than a failover. It doubles up to four times while actions keep failing.
	retryPause = 5 * time.Second
	// refreshBeats is the number of reports between two checks of the roster's revision.
	refreshBeats = 600
	// forgetAfter is when the report of a coordinator that has ended is deleted.
	forgetAfter = 2 * survival.RestartingFor
	// reportedTextMax limits each text of a report.
	reportedTextMax = 500
)

// Watcher is idle unless its coordinator has the flag, or the deployment has not left the mode.
type Watcher struct {
	Member        string
	Wants         bool
	FailbackAfter time.Duration
	// BudgetBytes and KeepFor limit what the arbiter keeps for a region that is out. 0 means no limit.
	BudgetBytes int64
	KeepFor     time.Duration
	Arbiter     *arbiter.Arbiter
	Place       *place.Place
	// Probe may take seconds. It does not delay the reports, which repeat its last result.
	Probe func(context.Context, survival.Phase) survival.Report
	// Observe returns the report's Parts and Usage at once.
	Observe func() ([]survival.Part, map[string]int)
	// Ping reports whether a coordinator of a region answers.
	Ping func(ctx context.Context, region string) bool
	// Recovered is called when a region has become healthy.
	Recovered func(region string)
	Task      func() control.Unattended
	Log       *slog.Logger

	mu           sync.Mutex // guards the next five
	probed       *survival.Report
	phase        survival.Phase
	problem      string
	absent       []string
	roster       survival.Roster
	survives     atomic.Bool
	lacksCurrent atomic.Bool
	failures     atomic.Int32 // in a row
	// conflictRevision is the roster's revision in the last action that met a concurrent change.
	conflictRevision atomic.Int64

	departure departure
	pinger    *pinger
	// early starts the next round at once.
	early chan struct{}

	// The rest belongs to Run.
	detector survival.Detector
	cpu      cpuMeter
	beat     uint64
	lastRead time.Time
	gone     []string
	running  *job
	// recovered is the recovery that survival.View.Recovered names, or nil.
	recovered *job
	healthy   map[string]time.Duration
	// rosterRevision is that of the last round. It was first read at rosterSince.
	rosterRevision int64
	rosterSince    time.Time
	// batch is control.RunningMove.Batch of the last round. It was first read at batchSince.
	batch      string
	batchSince time.Time
}

// Prepared must be called once, when the exported fields are set.
func (w *Watcher) Prepared() *Watcher {
	w.early = make(chan struct{}, 1)
	w.pinger = newPinger()
	w.healthy = map[string]time.Duration{}
	return w
}

// job is an action in progress.
type job struct {
	action survival.Action
	// leftMillis identifies the outage of the action's region.
	leftMillis   int64
	cancel       context.CancelFunc
	ended        <-chan struct{}
	hasSucceeded atomic.Bool
	// progress is its latest step, or nil.
	progress atomic.Pointer[string]
}

func (j *job) setProgress(line string) {
	line = text.Shorten(access.MaskURLs(line), reportedTextMax)
	j.progress.Store(&line)
}

func (j *job) hasEnded() bool {
	select {
	case <-j.ended:
		return true
	default:
		return false
	}
}

// stillHolds reports whether a recovered region is healthy, and still in the same outage.
func (j *job) stillHolds(view survival.View) bool {
	region := j.action.Region
	isHealthy := slices.ContainsFunc(view.Regions, func(h survival.Health) bool { return h.Name == region && h.Healthy > 0 })
	return isHealthy && view.Roster.IsOut(region) && view.Roster.Regions[region].LeftMillis == j.leftMillis
}

// Survives reports whether the last round has found nothing against surviving a region.
func (w *Watcher) Survives() bool { return w.survives.Load() }

// LacksCurrent reports whether the last round has read the roster, and found no current region that works.
func (w *Watcher) LacksCurrent() bool { return w.lacksCurrent.Load() }

func lacksCurrent(view survival.View) bool {
	hasStores := func(r survival.Report) bool { return r.FailingStore == "" }
	return view.Roster.Phase == survival.On && !slices.ContainsFunc(view.Regions, func(h survival.Health) bool {
		return view.Roster.Regions[h.Name].State == survival.Current && slices.ContainsFunc(h.Reports, hasStores)
	})
}

// NotCurrent returns the regions that were out or joining in the last round.
func (w *Watcher) NotCurrent() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.absent
}

// IsActive reports whether the coordinator has the flag, or the deployment has not left the mode.
func (w *Watcher) IsActive() bool {
	owners := w.Place.Owners()
	w.mu.Lock()
	defer w.mu.Unlock()
	return owners != nil && (w.Wants || w.phase != survival.Off || survival.AnyStrict(owners))
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	w.readPhase(ctx)
	background.Go(func() { w.every(ctx, survival.PingEvery, nil, func() { w.ping(ctx, &background) }) })
	background.Go(func() { w.every(ctx, probeEvery, nil, func() { w.probe(ctx) }) })
	hasFailed := false
	w.every(ctx, reportEvery, w.early, func() {
		view, roster, err := w.observe(ctx)
		tasks.RoundEnded(ctx, err)
		w.survives.Store(err == nil && !view.Intentions.AutomationOff && !w.Place.ArbiterRestored() && survival.Obstacle(view.Roster, view.Owners, view.Regions) == "")
		w.lacksCurrent.Store(err == nil && lacksCurrent(view))
		if err != nil && !hasFailed && ctx.Err() == nil {
			w.Log.Warn("the other regions cannot be watched; retrying", "err", err)
		}
		// A restored arbiter may lack decisions, so its roster proves nothing.
		if hasFailed = err != nil; !hasFailed && !w.Place.ArbiterRestored() {
			w.start(ctx, &background, view, roster)
			w.watchSilence(view)
			w.noteRecoveries(view)
		}
	})
	if w.beat > 0 {
		w.reportStop(context.WithoutCancel(ctx))
	}
}

// readPhase lets a coordinator without the flag end a mode that has no strict slot yet.
func (w *Watcher) readPhase(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	roster, _, err := w.Arbiter.Roster(ctx)
	if err != nil {
		w.Log.Debug("could not read the roster at the start", "err", err)
	}
	w.phase = roster.Phase
}

func (w *Watcher) every(ctx context.Context, interval time.Duration, early <-chan struct{}, work func()) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		changed := w.Place.Changed()
		if w.IsActive() {
			due, changed = time.After(interval), nil
			work()
		}
		select {
		case <-due:
		case <-early:
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// ping adds rounds while a region is about to vanish, so that its failover does not wait for the next one.
func (w *Watcher) ping(ctx context.Context, background *sync.WaitGroup) {
	deployment := w.Place.Deployment()
	others := slices.DeleteFunc(slices.Clone(deployment.Members()), func(name string) bool { return name == w.Place.Self() })
	stopping := w.pinger.tick(ctx, background, others, w.Ping)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.roster.Phase == survival.On && slices.ContainsFunc(stopping, func(name string) bool { return !w.roster.IsOut(name) }) {
		w.startRound()
	}
}

// noteRecoveries waits for a second round, so that a region that only seemed healthy wakes no calls.
func (w *Watcher) noteRecoveries(view survival.View) {
	for _, h := range view.Regions {
		if before := w.healthy[h.Name]; before > 0 && before <= reportEvery*3/2 && h.Healthy > reportEvery*3/2 {
			w.Recovered(h.Name)
		}
		w.healthy[h.Name] = h.Healthy
	}
}

func (w *Watcher) probe(ctx context.Context) {
	w.mu.Lock()
	phase := w.phase
	w.mu.Unlock()
	report := w.Probe(ctx, phase)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.probed = &report
}

func (w *Watcher) nextReport() *survival.Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	report := survival.Report{FailingStore: "a coordinator that is starting"}
	if w.probed != nil {
		report = *w.probed
	}
	w.beat++
	report.Region, report.Member, report.Wants = w.Place.Self(), w.Member, w.Wants
	report.Beat, report.Problem = w.beat, w.problem
	report.ProgressOf, report.Progress = w.progress()
	report.Parts, report.Usage = w.Observe()
	report.Peak, report.Leaving, report.FollowsIntentions = w.detector.Peak(), w.IsLeaving(), true
	report.Checkpoints = true
	return &report
}

// progress returns the running action's region and latest step. An action that keeps failing only repeats its steps, so it has none.
func (w *Watcher) progress() (region, step string) {
	keepsFailing := w.failures.Load() > 1
	if w.running == nil || keepsFailing {
		return "", ""
	}
	if latest := w.running.progress.Load(); latest != nil {
		return w.running.action.Region, *latest
	}
	return "", ""
}

func (w *Watcher) reportStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	report := w.nextReport()
	report.Stopping = true
	if _, err := w.Arbiter.Reports(ctx, report); err != nil {
		w.Log.Warn("could not announce the stop, so it may be taken for a failure", "err", err)
	}
}

// observe also returns the roster's row, whose revision each action compares.
func (w *Watcher) observe(ctx context.Context) (view survival.View, roster arbiter.In, _ error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	view = survival.View{Self: w.Place.Self(), Member: w.Member, FailbackAfter: w.FailbackAfter,
		OverBudget: isOverBudget(w.Place.Usage(), w.BudgetBytes), KeepFor: w.KeepFor, NowMillis: time.Now().UnixMilli()}
	var refresh errgroup.Group
	if w.beat%refreshBeats == 0 {
		refresh.Go(func() error { return w.Arbiter.RefreshRoster(ctx) })
	}
	own, gone := w.nextReport(), w.gone
	got, err := firstAnswer(ctx, repeatAfter, func(ctx context.Context) (exchange, error) { return w.exchange(ctx, own, gone) })
	if err := cmp.Or(err, refresh.Wait()); err != nil {
		return view, roster, err
	}
	reports, orders := got.reports, got.orders
	view.Moving = got.move.Regions
	if got.move.Batch != "" && got.move.Batch == w.batch {
		view.MoveIdle = time.Since(w.batchSince)
	} else {
		w.batch, w.batchSince = got.move.Batch, time.Now()
	}
	deployment := w.Place.Deployment()
	view.Owners = w.Place.Owners()
	view.Roster, view.Intentions, roster = orders.Roster, orders.Intentions, orders.RosterRow
	if roster.Rev != w.rosterRevision {
		w.rosterRevision, w.rosterSince = roster.Rev, time.Now()
	}
	view.JustChanged = time.Since(w.rosterSince) < survival.Precedence
	view.Regions = w.detector.Read(survival.Reading{Self: view.Self, Regions: deployment.Members(), Reports: reports,
		Elapsed: time.Since(w.lastRead), Roster: view.Roster, Pulses: w.pinger.read(),
		IsSaturated: w.isSaturated(), IsRebalancing: view.IsRebalancing()})
	if own.Leaving {
		w.departure.verdict.Store(int32(survival.DecideStop(view)))
	}
	w.lastRead, w.gone = time.Now(), nil
	for _, r := range reports {
		if w.detector.Age(r.Member) > forgetAfter {
			w.gone = append(w.gone, r.Member)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.phase, w.roster = view.Roster.Phase, view.Roster
	w.absent = view.Roster.NotCurrent(deployment.Members())
	return view, roster, nil
}

// isOverBudget also holds at half of the quota, because the arbiter refuses new transactions soon after that.
func isOverBudget(usage engine.Usage, budgetBytes int64) bool {
	return budgetBytes > 0 && (usage.UsedBytes > budgetBytes || usage.Percent() >= 50)
}

// start does not wait for an action that it interrupts, which may be waiting for the failed region.
func (w *Watcher) start(ctx context.Context, background *sync.WaitGroup, view survival.View, roster arbiter.In) {
	hasEnded := w.running == nil || w.running.hasEnded()
	if hasEnded && w.running != nil {
		if j := w.running; j.action.Kind == survival.Recover && j.hasSucceeded.Load() {
			w.recovered = j
		}
		w.running = nil
	}
	if w.recovered != nil && w.recovered.stillHolds(view) {
		view.Recovered = w.recovered.action.Region
	} else {
		w.recovered = nil
	}
	action := survival.Decide(view)
	if !hasEnded {
		if !action.Interrupts(w.running.action) && !view.Outdates(w.running.action) {
			return
		}
		w.running.cancel()
		w.running = nil
	}
	if action.Kind == survival.Wait {
		w.setProblem("")
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	j := &job{action: action, leftMillis: view.Roster.Regions[action.Region].LeftMillis, cancel: cancel, ended: ctx.Done()}
	w.running = j
	background.Go(func() {
		j.hasSucceeded.Store(w.perform(ctx, j, view, roster))
		cancel()
		if j.hasSucceeded.Load() && action.Then != nil { // One action usually leads to another.
			w.startRound()
		}
	})
}

func (w *Watcher) startRound() {
	select {
	case w.early <- struct{}{}:
	default:
	}
}

// watchSilence adds a round at the moment when a region will have been silent for long enough.
func (w *Watcher) watchSilence(view survival.View) {
	for _, h := range view.Regions {
		if left := survival.SilentFor - h.Silent; left > 0 && left < reportEvery {
			time.AfterFunc(left, w.startRound)
		}
	}
}

func (w *Watcher) perform(ctx context.Context, j *job, view survival.View, roster arbiter.In) (hasSucceeded bool) {
	action, task := j.action, w.Task()
	task.Tell = j.setProgress
	log := w.Log.With("step", action.Kind, "of", action.Region, "why", action.Why)
	log.Info("an automatic step has started")
	switch err := task.Perform(ctx, action, view.Owners, roster); {
	case err == nil:
		log.Info("an automatic step is complete")
		w.setProblem("")
		w.failures.Store(0)
		w.conflictRevision.Store(0)
		return true
	// The next round decides again from the newer state. A conflict that recurs at the same roster is a failure.
	case ctx.Err() != nil, errors.Is(err, arbiter.ErrChanged) && w.conflictRevision.Swap(roster.Rev) != roster.Rev:
		log.Info("an automatic step was interrupted", "err", err)
	default:
		log.Error("an automatic step has failed; retrying", "err", err)
		w.setProblem(strings.TrimSpace(string(action.Kind)+" "+action.Region) + ": " + text.Shorten(access.MaskURLs(err.Error()), reportedTextMax))
		if action.Kind != survival.Record && action.Kind != survival.TakeOver && action.Kind != survival.Promote {
			delay.Wait(ctx, retryPause<<min(w.failures.Add(1)-1, 4))
		}
	}
	return false
}

func (w *Watcher) setProblem(problem string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.problem = problem
}
