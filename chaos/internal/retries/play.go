package retries

import (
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
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const accountsPerRegion = 4

// Setup says where a schedule runs.
type Setup struct {
	// Out gets the schedule, the clients' answers and the logs.
	Out                    string
	Bin, Devctl, KafkaLibs string
	Env                    []string
	// HangAfter bounds each single wait. There is no limit on the whole run.
	HangAfter time.Duration
	Say       func(format string, args ...any)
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
	*run
	setup     Setup
	began     time.Time
	log       *os.File
	opening   map[string]int64
	inFlight  atomic.Int64
	outcome   Outcome // of the current scenario
	loadBegan time.Time
	// sending is read-locked during each request of the load.
	sending sync.RWMutex
	// bounded means that the coordinators have --max-unreplicated-age.
	bounded bool
	// survives means that they have --survive region.
	survives bool
	// earlierSteps counts their automatic steps before the current scenario.
	earlierSteps map[string]int64
	// unready says, by index, whether a region has failed its latest health check.
	unready sync.Map
	// rate is Schedule.Rate, and meter measures that load.
	rate         int
	meter        loadMeter
	keepFinished time.Duration
	// scanWindow has the flags that keep drift verify within --keep-finished.
	scanWindow []string
	// stage labels the answers of the current scenario.
	stage string
	// payoutRounds is the number of scenarios that have had payouts.
	payoutRounds int
	// faultStarted sends the scenario's payouts now, unless they have been sent.
	faultStarted func()
}

// Play runs a schedule on a new deployment and reports each scenario. It stops after the first that fails,
// because later ones would inherit the damage. Its error concerns the deployment's start or removal.
func Play(ctx context.Context, s Schedule, setup Setup, report func(Outcome)) (err error) {
	if err := errors.Join(s.validate(), s.Save(setup.Out)); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "lockstep-chaos-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, proc.KeepLogs(dir, setup.Out), os.RemoveAll(dir)) }()
	p := &player{run: newRun(nil, Options{Seed: s.Seed, Dir: dir}), setup: setup, rate: s.Rate, began: time.Now(), faultStarted: func() {}}
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.deploy(ctx, s); err != nil {
		return fmt.Errorf("the deployment did not start: %w", err)
	}
	if p.survives {
		defer p.startHealthChecks(ctx)()
	}
	defer p.followOwners(ctx, p.say)()
	for i, f := range s.Scenarios {
		p.recorder.Reset()
		began := time.Now()
		p.counts, p.stage = map[string]int64{}, f.Kind
		p.outcome = Outcome{Fault: f, Counts: p.counts}
		if p.outcome.Err = p.scenario(ctx, f); p.outcome.Err == nil && i == len(s.Scenarios)-1 {
			p.outcome.Err = p.payOut(ctx)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		p.outcome.Seconds = time.Since(began).Seconds()
		p.outcome.Trace = p.finishTrace(ctx)
		p.judgeAvailability()
		report(p.outcome)
		if p.outcome.Err != nil {
			p.diagnose(ctx)
			break
		}
	}
	return writeJSON(filepath.Join(setup.Out, "retries.json"), p.evidence())
}

func (p *player) deploy(ctx context.Context, s Schedule) (err error) {
	if p.log, err = os.Create(filepath.Join(p.setup.Out, "operator.log")); err != nil {
		return err
	}
	p.closers = append(p.closers, p.log.Close)
	key := filepath.Join(p.Dir, "signing.pem")
	if err := writeSigningKey(key); err != nil {
		return err
	}
	var flags []string
	if p.bounded = s.MaxUnreplicatedAge != ""; p.bounded {
		flags = append(flags, "--max-unreplicated-age", s.MaxUnreplicatedAge)
	}
	if p.survives = s.Survives(); p.survives {
		flags = append(flags, proc.SurviveFlags...)
	}
	if s.ArbiterBudgetMib > 0 {
		flags = append(flags, "--arbiter-budget-mib", fmt.Sprint(s.ArbiterBudgetMib))
	}
	if s.KeepFinished != "" {
		keep, err := time.ParseDuration(s.KeepFinished)
		if err != nil {
			return err
		}
		flags = append(flags, "--keep-finished", s.KeepFinished)
		p.keepFinished = keep
		p.scanWindow = []string{"--since", (keep * 4 / 5).String()}
	}
	service := proc.JoinedPayments(func() []string { return []string{"--signing-key", key} })
	if p.allRequests = s.AllRequests; p.allRequests {
		if service, err = p.withChannels(ctx, service, s.Regions); err != nil {
			return err
		}
	}
	p.d, err = proc.New(ctx, proc.Config{Dir: p.Dir, Bin: p.setup.Bin, Env: p.setup.Env, Now: func() int64 { return int64(time.Since(p.began)) },
		Linked: &proc.Linked{
			Devctl: p.setup.Devctl, KafkaLibs: p.setup.KafkaLibs, StartLimit: p.setup.HangAfter, Regions: regionNames[:s.Regions],
			TwoBrokers: regionsWith(kafkaLeader, s.Scenarios), Volumes: regionsWith(fullDisk, s.Scenarios), Clocks: regionsWith(wrongClock, s.Scenarios),
			Service: service, Flags: flags, ThreeArbiters: p.survives,
			ParticipantLinks: s.needsParticipantLinks(), MemberLinks: s.RoundTripMillis > 0,
		}})
	p.closers = append(p.closers, p.d.Close)
	if err != nil {
		return err
	}
	if err := p.openAccounts(ctx); err != nil || s.RoundTripMillis == 0 {
		return err
	}
	return p.d.SeparateSites(time.Duration(s.RoundTripMillis) * time.Millisecond)
}

func (p *player) openAccounts(ctx context.Context) error {
	p.opening = map[string]int64{}
	for i, region := range p.d.All() {
		p.shops = append(p.shops, region.Wallet)
		for n := 0; len(region.Accounts) < accountsPerRegion; n++ {
			if id := fmt.Sprint(region.Name, n); slot.Of(id)%len(p.d.All()) == i {
				region.Accounts = append(region.Accounts, id)
				p.expectAccount(id)
			}
		}
	}
	if err := p.openShops(ctx); err != nil || !p.allRequests {
		return err
	}
	return p.allowTopUps(ctx)
}

func (p *player) scenario(ctx context.Context, f Fault) error {
	p.say("%s", f)
	if p.survives {
		if err := p.awaitProtected(ctx); err != nil {
			return err
		}
	}
	first, batches, began := len(p.orders), p.batches(), time.Now()
	watched, err := p.watchStatus(ctx, func() error { return p.underLoad(ctx, f, batches) })
	if err != nil {
		return err
	}
	if err := p.finalAnswers(ctx, p.orders[first:]); err != nil {
		return err
	}
	if p.survives {
		if err := checkRefusals(p.orders[first:]); err != nil {
			return err
		}
	}
	if f.Kind == drift {
		if err := p.sweep(ctx, f); err != nil {
			return err
		}
	}
	money, err := p.compare(ctx)
	p.outcome.Checks = append(p.outcome.Checks, money)
	if err != nil {
		return err
	}
	p.outcome.Compared = fmt.Sprintf("%s, %d batches; the daily report, balances, books and messages match the answers, and the %d regions are equal; %s",
		p.committed(), p.batches()-batches, len(p.shops), watched)
	return p.await(ctx, "the background scanner finishes a scan", func() error { return p.scannedSince(ctx, began) })
}

// committed describes the requests that the current scenario's load has committed.
func (p *player) committed() string {
	names := []string{paid, refunded, countOf(deposit), countOf(withdrawal)}
	if p.allRequests {
		names = append(names, countOf(reversal), countOf(topUp), countOf(bill), countOf(cardSale), countOf(payout))
	}
	if p.survives {
		names = append(names, countOf(accountOpening))
	} else if p.allRequests {
		names = append(names, timedOut)
	}
	for i, name := range names {
		names[i] = fmt.Sprint(p.counted(name), " ", name)
	}
	return strings.Join(names, ", ")
}

func (p *player) underLoad(ctx context.Context, f Fault, batches int) error {
	if p.allRequests && !p.survives { // In each scenario, because an earlier one may have replaced a database.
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
		return need(p.rate > 0 || p.counted(refunded) > 0 && p.batches() > batches && p.outcome.InFlight > 0,
			"%d refunds, %d batches, %d in flight", p.counted(refunded), p.batches()-batches, p.outcome.InFlight)
	}); err != nil {
		return err
	}
	if p.rate == 0 && !p.allRequests {
		if err := p.await(ctx, "the load has deposits and withdrawals", func() error {
			return need(p.counted(countOf(deposit)) > 0 && p.counted(countOf(withdrawal)) > 0, "it has %s", p.committed())
		}); err != nil {
			return err
		}
	}
	if f.Kind == drift {
		return p.driftUnderLoad(ctx, f.Region)
	}
	if p.survives {
		return p.survive(ctx, f, stopClients)
	}
	if p.allRequests {
		defer p.startPayouts(ctx)()
	}
	if err := p.inject(ctx, f); err != nil {
		return err
	}
	if err := p.everyRoutePays(ctx); err != nil || !p.allRequests {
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
	p.setup.Say("%4.0f s  %s", time.Since(p.began).Seconds(), fmt.Sprintf(format, args...))
}

// effect records evidence of a fault.
func (p *player) effect(format string, args ...any) {
	p.say(format, args...)
	p.outcome.Effects = append(p.outcome.Effects, fmt.Sprintf(format, args...))
}

// await repeats try until it succeeds. Reaching the limit is a violation.
func (p *player) await(ctx context.Context, expected string, try func() error) error {
	if err := within(ctx, p.setup.HangAfter, try); err != nil {
		return &Violation{expected, fmt.Errorf("not within %s (--hang-after): %w", p.setup.HangAfter, err)}
	}
	return nil
}

func need(condition bool, format string, args ...any) error {
	if condition {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// operate runs the CLI and logs its output. follow, if not nil, gets each line as it is printed.
func (p *player) operate(ctx context.Context, follow func(string), args ...string) (string, error) {
	ctx, observe, stop := limitSteps(ctx, p.setup.HangAfter)
	defer stop()
	var out strings.Builder
	began, command := time.Now(), "lockstep "+strings.Join(args, " ")
	err := p.d.Follow(ctx, func(line string) {
		out.WriteString(line + "\n")
		observe(line)
		if follow != nil {
			follow(line)
		}
	}, slices.Concat(args, []string{"--context", p.d.OperatorFile()})...)
	_, logErr := fmt.Fprintf(p.log, "$ %s  # at %s, %.1f s\n%s", command, began.Format(time.TimeOnly), time.Since(began).Seconds(), &out)
	if err := errors.Join(err, context.Cause(ctx), logErr); err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", command, err, out.String()[max(0, out.Len()-2000):])
	}
	return out.String(), nil
}

func (p *player) command(ctx context.Context, args ...string) error {
	_, err := p.operate(ctx, nil, args...)
	return err
}

// diagnose adds the deployment's state to operator.log.
func (p *player) diagnose(ctx context.Context) {
	if err := errors.Join(p.command(ctx, "region", "status"), p.command(ctx, "drift", "list")); err != nil {
		p.say("%v", err)
	}
}
