// Package schedules plays a Schedule of faults on a real deployment while clients repeat every request in several regions.
// check.Retries compares the money with the answers that they received.
package schedules

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/sagas"
	"github.com/lockstep-tx/lockstep/chaos/internal/truth"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Setup says where a schedule runs.
type Setup struct {
	// Out gets the schedule, the clients' answers and the logs.
	Out                    string
	Bin, Devctl, KafkaLibs string
	Env                    []string
	// HangAfter bounds each single wait. There is no limit on the whole run.
	HangAfter time.Duration
	Say       func(format string, args ...any)
	// Wallets is the caller's running deployment, with reserved accounts, and Dir is its directory.
	// The schedules of incident.go require both. For any other schedule, Play starts and removes a deployment.
	Wallets *proc.Deployment
	Dir     string
}

// Outcome is the result of one scenario.
type Outcome struct {
	Fault Fault
	// Effects is the evidence that each fault took effect, and Compared says what was checked afterwards.
	Effects  []string
	Compared string
	Checks   []check.Result
	// Counts has the clients' Attempts, the Unanswered ones among them, and the situations that occurred.
	Counts   map[string]int64
	InFlight int
	Seconds  float64
	Measures Measures
	// Unproven says why a failed check does not count.
	Unproven string
	Trace    availability.Trace
	// Err is a *Violation, or else a failure of the suite.
	Err error
}

// Violation is an expectation that the product did not meet.
type Violation struct {
	Expected string
	Err      error
}

func (v *Violation) Error() string { return fmt.Sprintf("expected that %s: %v", v.Expected, v.Err) }

func (v *Violation) Unwrap() error { return v.Err }

// player runs a schedule.
type player struct {
	Schedule
	Setup
	began   time.Time
	log     *os.File
	closers []func() error

	d        *proc.Deployment
	http     bench.HTTP
	shops    []*proc.Node
	messages sync.Map // those of the payment service, by id
	public   sync.Map // the services' public addresses, by their private ones
	owners   atomic.Pointer[slot.Map]
	// unready says, by index, whether a region has failed its latest health check.
	unready sync.Map
	// unreadyChecks counts, by index, the health checks that a region has failed.
	unreadyChecks []atomic.Int64
	keepFinished  time.Duration
	// unused has, by index, the processes of a participant that no request uses.
	unused   []*proc.Node
	standing standingParts
	// sagas is nil in a schedule without them.
	sagas *sagas.Workload
	// cycle is the business day that payouts settle, and zone is its time zone.
	cycle, zone string
	// payoutRounds is the number of scenarios that have had payouts.
	payoutRounds int
	// earlierSteps counts the coordinators' automatic steps before the current scenario.
	earlierSteps map[string]int64

	// These fields are used only on Setup.Wallets.
	native [2]*client.Client
	points *points
	steps  interruptions

	// These fields describe the current scenario.
	outcome   Outcome
	status    *truth.Watcher
	recorder  availability.Recorder
	meter     loadMeter
	service   *serviceLog
	loadBegan time.Time
	inFlight  atomic.Int64
	// sending is read-locked during each request of the load.
	sending sync.RWMutex
	// faultStarted sends the scenario's payouts now, unless they have been sent.
	faultStarted func()
	// closing has the amounts of the latest comparison, by region.
	closing map[string]map[string]int64

	mu      sync.Mutex
	opening map[string]int64
	orders  []*order
	counts  map[string]int64
	watched truth.Counts
}

func newPlayer(s Schedule, setup Setup) *player {
	p := &player{Schedule: s, Setup: setup, d: setup.Wallets, began: time.Now(), opening: map[string]int64{}, counts: map[string]int64{}, faultStarted: func() {}}
	p.http.Client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: overloadInFlight}}
	p.service = &serviceLog{began: p.began}
	p.cycle, p.zone = businessDay(p.began)
	return p
}

func (p *player) close() (err error) {
	p.http.CloseIdleConnections()
	for _, closer := range p.closers {
		err = errors.Join(err, closer())
	}
	return err
}

// Play runs a schedule and reports each scenario. It stops after the first that fails,
// because later ones would inherit the damage. Its error concerns the deployment's start or removal.
func Play(ctx context.Context, s Schedule, setup Setup, report func(Outcome)) (err error) {
	p := newPlayer(s, setup)
	start := p.joinWallets
	if !s.usesWallets() {
		if err := errors.Join(s.validate(), s.Save(p.Out)); err != nil {
			return err
		}
		if p.Dir, err = os.MkdirTemp("", "lockstep-chaos-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, proc.KeepLogs(p.Dir, p.Out), os.RemoveAll(p.Dir)) }()
		start = p.deploy
	}
	if p.log, err = os.Create(filepath.Join(p.Out, "operator.log")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close(), p.log.Close()) }()
	if err := start(ctx); err != nil {
		return fmt.Errorf("the deployment did not start: %w", err)
	}
	if s.Survives() {
		defer p.startHealthChecks(ctx)()
	}
	defer p.followOwners(ctx)()
	err = p.playScenarios(ctx, report)
	evidence := p.evidence()
	evidence.Balances = p.closing
	return errors.Join(err, writeJSON(filepath.Join(p.Out, "retries.json"), evidence))
}

func (p *player) playScenarios(ctx context.Context, report func(Outcome)) error {
	for i, f := range p.Scenarios {
		p.recorder.Reset()
		began := time.Now()
		p.counts = map[string]int64{}
		p.service = &serviceLog{began: began, faults: p.describeStanding()}
		p.closing = map[string]map[string]int64{}
		p.outcome = Outcome{Fault: f, Counts: p.counts}
		p.outcome.Err = p.scenario(ctx, f, i == len(p.Scenarios)-1)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		p.outcome.Seconds = time.Since(began).Seconds()
		p.outcome.Trace = p.finishTrace(ctx)
		if p.usesWallets() {
			p.countAnswers()
		} else {
			p.judgeAvailability()
		}
		report(p.outcome)
		if p.outcome.Err != nil {
			p.diagnose(ctx)
			break
		}
	}
	return nil
}

func (p *player) scenario(ctx context.Context, f Fault, isLast bool) error {
	p.say("%s", f)
	if p.Survives() {
		if err := p.awaitProtected(ctx); err != nil {
			return err
		}
	}
	if p.WaitingSagas > 0 {
		if err := p.startWaitingSagas(ctx, f.Region); err != nil {
			return err
		}
	}
	first, batches, began := len(p.orders), p.batches(), time.Now()
	if p.usesWallets() {
		return p.walletScenario(ctx, f, first)
	}
	watched, err := p.watchStatus(ctx, func() error { return p.underLoad(ctx, f, batches) })
	if err != nil {
		return err
	}
	if p.sagas != nil {
		if err := errors.Join(p.notePeakMemory(), p.compareSagas(ctx, f)); err != nil {
			return err
		}
	}
	if err := errors.Join(p.settleAndCompare(ctx, f, first), p.notePeakMemory()); err != nil {
		return err
	}
	p.outcome.Compared = fmt.Sprintf("%s, %d batches; the daily report, balances, books and messages match the answers, and the %d regions are equal; %s",
		p.committed(), p.batches()-batches, len(p.shops), watched)
	if err := p.await(ctx, "the background scanner finishes a scan", func() error { return p.scannedSince(ctx, began) }); err != nil || !isLast {
		return err
	}
	return p.payOut(ctx)
}

// walletScenario watches status until the regions have been compared.
func (p *player) walletScenario(ctx context.Context, f Fault, firstOrder int) error {
	_, err := p.watchStatus(ctx, func() error {
		if err := p.incident(ctx, f); err != nil {
			return &Violation{"the runbooks end with equal replicas and an outcome for every request", err}
		}
		return p.settleAndCompare(ctx, f, firstOrder)
	})
	if err != nil {
		return err
	}
	return p.requireExercised(f)
}

// settleAndCompare gets an outcome for each of the scenario's requests, and checks the money against them.
func (p *player) settleAndCompare(ctx context.Context, f Fault, firstOrder int) (err error) {
	if err := p.finalAnswers(ctx, p.orders[firstOrder:]); err != nil {
		return err
	}
	switch {
	case p.usesWallets():
		err = p.drained(ctx)
	case p.Survives():
		err = checkRefusals(p.orders[firstOrder:])
	case f.Kind == drift:
		err = p.sweep(ctx, f)
	}
	if err != nil {
		return err
	}
	money, err := p.compare(ctx)
	p.outcome.Checks = append(p.outcome.Checks, money)
	return err
}

// committed describes the requests that the current scenario's load has committed.
func (p *player) committed() string {
	names := []string{paid, refunded, countOf(deposit), countOf(withdrawal)}
	if p.AllRequests {
		names = append(names, countOf(reversal), countOf(topUp), countOf(bill), countOf(cardSale), countOf(payout))
	}
	if p.hasCustomers() {
		names = append(names, countOf(customerTransfer))
	}
	if p.Survives() {
		names = append(names, countOf(accountOpening))
	} else if p.AllRequests {
		names = append(names, timedOut)
	}
	for i, name := range names {
		names[i] = fmt.Sprint(p.counted(name), " ", name)
	}
	return strings.Join(names, ", ")
}

func (p *player) underLoad(ctx context.Context, f Fault, batches int) error {
	if p.AllRequests && !p.Survives() { // In each scenario, because an earlier one may have replaced a database.
		if err := p.failFirstAttempts(ctx); err != nil {
			return err
		}
	}
	p.loadBegan = time.Now()
	stopClients := p.startClients(ctx)
	defer stopClients()
	if err := p.everyRoutePays(ctx); err != nil {
		return err
	}
	if err := p.await(ctx, "the load has refunds, batches and requests in flight", func() error {
		p.outcome.InFlight = int(p.inFlight.Load())
		return need(p.openRate() > 0 || p.counted(refunded) > 0 && p.batches() > batches && p.outcome.InFlight > 0,
			"%d refunds, %d batches, %d in flight", p.counted(refunded), p.batches()-batches, p.outcome.InFlight)
	}); err != nil {
		return err
	}
	if p.Rate == 0 && !p.AllRequests {
		if err := p.await(ctx, "the load has deposits and withdrawals", func() error {
			return need(p.counted(countOf(deposit)) > 0 && p.counted(countOf(withdrawal)) > 0, "it has %s", p.committed())
		}); err != nil {
			return err
		}
	}
	if f.Kind == drift {
		return p.driftUnderLoad(ctx, f.Region)
	}
	if p.Survives() {
		return p.survive(ctx, f, stopClients)
	}
	if p.AllRequests {
		defer p.startPayouts(ctx)()
	}
	if err := p.inject(ctx, f); err != nil {
		return err
	}
	if err := p.everyRoutePays(ctx); err != nil || !p.AllRequests {
		return err
	}
	return p.awaitAllRequests(ctx)
}

func (p *player) indexOf(region string) int { return slices.Index(regionNames, region) }

func (p *player) region(name string) *proc.Region { return p.d.All()[p.indexOf(name)] }

func (p *player) batches() (n int) {
	for _, region := range p.d.All() {
		n += region.Tap.Batches()
	}
	return n
}

func (p *player) say(format string, args ...any) {
	p.Say("%4.0f s  %s", time.Since(p.began).Seconds(), fmt.Sprintf(format, args...))
}

// effect records evidence of a fault.
func (p *player) effect(format string, args ...any) {
	p.say(format, args...)
	p.outcome.Effects = append(p.outcome.Effects, fmt.Sprintf(format, args...))
}
