package schedules

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// progress matches the lines that Fault.Step counts.
var progress = map[string]*regexp.Regexp{handover: regexp.MustCompile(`^  \S`), regionLoss: regexp.MustCompile(`^\S`)}

// slots returns the number of slots that a region owns.
func (p *player) slots(ctx context.Context, name string) (n int, _ error) {
	var regions []regionStatus
	if err := p.decode(ctx, &regions, "region", "status"); err != nil {
		return 0, err
	}
	for _, region := range regions {
		for _, count := range region.Slots {
			if region.Region == name {
				n += count
			}
		}
	}
	return n, nil
}

// initialSlots is the number of slots that region init gives a region.
func (p *player) initialSlots(name string) int {
	return (1023-slices.Index(regionNames, name))/len(p.shops) + 1
}

// move runs a command that leaves f.Region with want slots, and injects f.During while it runs.
// As the runbooks say, a command that stops is resumed and repeated.
func (p *player) move(ctx context.Context, f Fault, want int, args ...string) error {
	name, injected := strings.Join(args[:2], " "), len(f.During) == 0
	var faultErr error
	try := func() error {
		var faults errgroup.Group
		seen := 0
		_, err := p.operate(ctx, func(line string) {
			if injected || !progress[f.Kind].MatchString(line) {
				return
			}
			if seen++; seen > f.Step {
				injected = true
				p.effect("%s had printed %q", name, strings.TrimSpace(line))
				faults.Go(func() error { return p.injectAll(ctx, f.During) })
			}
		}, p.withContext(args)...)
		faultErr = faults.Wait()
		return err
	}
	var got int
	readSlots := func() (err error) {
		got, err = p.slots(ctx, f.Region)
		return err
	}
	stopped := try()
	err := p.await(ctx, name+" completes", func() error {
		if stopped != nil && faultErr == nil {
			p.count("commands repeated")
			resumeErr := p.command(ctx, "region", "resume")                // It also fails if there is nothing to resume.
			if args[1] != "recover" && readSlots() == nil && got == want { // Only a recovery can be repeated after its slots have moved.
				return p.command(ctx, "region", "verify")
			}
			if stopped = try(); stopped != nil {
				return errors.Join(stopped, resumeErr)
			}
		}
		if faultErr != nil {
			return nil // It is returned below.
		}
		return readSlots()
	})
	if err := errors.Join(faultErr, err); err != nil {
		return err
	}
	if got != want {
		return &Violation{"no command reports success before it is done", fmt.Errorf("%s has succeeded, but %s has %d slots instead of %d", name, f.Region, got, want)}
	}
	p.effect("%s left %s with %d slots", name, f.Region, want)
	return need(injected, "%w: %s ended before step %d", ErrNoEffect, name, f.Step)
}

func (p *player) handOverAndBack(ctx context.Context, f Fault) error {
	if err := p.move(ctx, f, 0, append([]string{"region", "handover", "--from", f.Region, "--to", f.To}, moveFlags...)...); err != nil {
		return err
	}
	if err := p.everyRoutePays(ctx); err != nil {
		return err
	}
	return p.move(ctx, Fault{Region: f.Region}, p.initialSlots(f.Region), append([]string{"region", "failback", "--from", f.To, "--to", f.Region}, moveFlags...)...)
}

// loseRegion kills a region that has unreplicated payments, fails it over, restarts it and recovers it.
func (p *player) loseRegion(ctx context.Context, f Fault) error {
	const unreplicated = 200 // The buyer's only payment. No client repeats it before the recovery is checked.
	region := p.region(f.Region)
	buyer, err := p.newBuyer(ctx, f.Region)
	if err != nil {
		return err
	}
	var whileDown []string
	if f.Restored {
		whileDown = restoreBackup
		region.Wallet.Kill()
		if err := errors.Join(p.execute(ctx, region, "CREATE DATABASE backup TEMPLATE payments"), region.Wallet.Launch(), p.everyRoutePays(ctx)); err != nil {
			return err
		}
	}
	var paid *order
	if f.Retried {
		paid = p.scriptedPayment(region.Accounts[0])
		if err := p.awaitCommit(ctx, "a payment succeeds", paid, f.Region); err != nil {
			return err
		}
		if err := p.everyRoutePays(ctx); err != nil { // It is replicated meanwhile.
			return err
		}
	}
	records, plantPostings, err := p.driftBeforeFailover(ctx, f)
	if err != nil {
		return err
	}
	if err := p.awaitBalance(ctx, buyer, proc.Deposit); err != nil {
		return err
	}
	p.recorder.Inject(f.label())
	killBrokers(region)
	if err := p.awaitCommit(ctx, "a region takes a payment without Kafka", p.newPayment(buyer, region.Accounts[0], unreplicated), f.Region); err != nil {
		return err
	}
	retried, err := p.retryUnreplicated(ctx, region, paid)
	if err != nil {
		return err
	}
	local := route(f.Region, f.Region)
	before := p.counted(local)
	if err := p.more(ctx, "a region takes payments without Kafka", 5, local); err != nil {
		return err
	}
	postings, err := plantPostings()
	p.recorder.Step(f.Region + " killed")
	if err := errors.Join(err, killRegion(region)); err != nil {
		return err
	}
	p.effect("%s was killed after %d local payments without Kafka", f.Region, p.counted(local)-before)
	policy := "block"
	if f.Allow {
		policy = "allow"
	}
	if err := p.failOver(ctx, f.Region, f.To, policy); err != nil {
		return err
	}
	if err := p.more(ctx, "the failover target takes payments", 5, route(f.To, f.To)); err != nil {
		return err
	}
	if err := p.repeatAfterFailover(ctx, f, retried); err != nil {
		return err
	}
	if err := p.awaitDetection(ctx, f.To, " after the failover", postings); err != nil {
		return err
	}
	if err := p.restartRegion(ctx, region, whileDown...); err != nil {
		return err
	}
	if err := p.repair(ctx, slices.Concat(records, postings)); err != nil {
		return err
	}
	if err := p.recoverRegion(ctx, f); err != nil {
		return err
	}
	return p.requireRecovered(ctx, buyer, proc.Deposit-unreplicated)
}

// repeatAfterFailover repeats requests in the failover's target. Only the policy allow must answer them before the recovery.
func (p *player) repeatAfterFailover(ctx context.Context, f Fault, retried []*order) error {
	return sideBySide(retried, func(o *order) error {
		if f.Allow {
			return p.awaitCommit(ctx, "a retried request is answered after the failover", o, f.To)
		}
		for range p.shops {
			p.sendOnce(ctx, o)
		}
		return nil
	})
}

func brokersOf(region *proc.Region) []*proc.Node {
	return slices.DeleteFunc([]*proc.Node{region.Broker, region.SecondBroker}, func(n *proc.Node) bool { return n == nil })
}

func killBrokers(region *proc.Region) {
	for _, broker := range brokersOf(region) {
		broker.Kill()
	}
}

func killRegion(region *proc.Region) error {
	killBrokers(region)
	region.Coordinators[0].Kill()
	region.Wallet.Kill()
	return region.Database.Kill()
}

func (p *player) failOver(ctx context.Context, from, to, policy string, flags ...string) error {
	if err := p.awaitNamed(ctx); err != nil {
		return err
	}
	return p.move(ctx, Fault{Region: from}, 0, append([]string{"region", "failover", "--from", from, "--to", to,
		"--at-risk", policy, "--fenced-by", "power", "--plan", "any", "--confirm-region", from}, flags...)...)
}

// restartRegion runs the statements before it starts the service and the coordinator. Those may then not become ready.
func (p *player) restartRegion(ctx context.Context, region *proc.Region, statements ...string) error {
	if len(statements) > 0 {
		return p.launchRegion(ctx, region, statements...)
	}
	if err := p.startStores(ctx, region); err != nil {
		return err
	}
	if err := errors.Join(region.Wallet.Start(ctx), region.Coordinators[0].Start(ctx)); err != nil {
		return &Violation{"the failed region starts again", err}
	}
	return nil
}

// launchRegion is restartRegion without waiting for the service and the coordinator.
func (p *player) launchRegion(ctx context.Context, region *proc.Region, statements ...string) error {
	if err := p.startStores(ctx, region); err != nil {
		return err
	}
	return errors.Join(p.execute(ctx, region, statements...), region.Wallet.Launch(), region.Coordinators[0].Launch())
}

func (p *player) startStores(ctx context.Context, region *proc.Region) error {
	p.recorder.Step(region.Name + " restarts")
	var stores errgroup.Group
	stores.Go(func() error { return p.startDatabase(ctx, region) })
	for _, broker := range brokersOf(region) {
		stores.Go(func() error { return broker.Start(ctx) })
	}
	return stores.Wait()
}

func (p *player) recoverRegion(ctx context.Context, f Fault, flags ...string) error {
	return p.move(ctx, f, p.initialSlots(f.Region), recoveryOf(f.Region, flags...)...)
}

func recoveryOf(region string, flags ...string) []string {
	return slices.Concat([]string{"region", "recover", region, "--reason", "chaos"}, flags, moveFlags)
}
