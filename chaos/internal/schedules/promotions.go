package schedules

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file kills a region's PostgreSQL server, which has the journal and the service's database, and promotes its standby.

// lossAlarm matches a status that reports lost commits in a participant's database or in the journal.
var lossAlarm = regexp.MustCompile(`lacks commits|participant recover|journal has lost|journal check`)

// recoveryAdvice applies before a promotion, when a standby may lack commits.
var recoveryAdvice = regexp.MustCompile(`(participant|region) recover|journal has lost|journal check`)

func (p *player) startStandby(ctx context.Context, region *proc.Region) (*proc.Server, error) {
	standby, err := p.d.OpenStandby(ctx, region.Database)
	if err != nil {
		return nil, fmt.Errorf("start a standby in %s: %w", region.Name, err)
	}
	return standby, p.awaitStandbys(ctx, region, "state = 'streaming'", 1)
}

// awaitStandbys waits until a region's server has want standbys that match a condition on pg_stat_replication.
func (p *player) awaitStandbys(ctx context.Context, region *proc.Region, condition string, want int64) error {
	return p.retry(ctx, func() error {
		n, err := countIn(ctx, region, "SELECT count(*) FROM pg_stat_replication WHERE "+condition)
		return errors.Join(err, need(n == want, "%s has %d standbys with %s, want %d", region.Name, n, condition, want))
	})
}

func (p *player) disconnectStandby(ctx context.Context, region *proc.Region, standby *proc.Server) error {
	if err := configure(ctx, standby, "primary_conninfo", ""); err != nil {
		return err
	}
	return p.awaitStandbys(ctx, region, "TRUE", 0)
}

// promoteSynchronous promotes a standby that has every acknowledged commit. The region must continue without a command.
// With promotedLate the standby gets the connections while it is still read-only.
func (p *player) promoteSynchronous(ctx context.Context, f Fault, region *proc.Region) error {
	standby, err := p.startStandby(ctx, region)
	if err != nil {
		return err
	}
	if err := configure(ctx, region.Database, "synchronous_standby_names", "*"); err != nil {
		return err
	}
	if err := p.awaitStandbys(ctx, region, "sync_state = 'sync'", 1); err != nil {
		return err
	}
	if f.Kind != promotedCutOff { // A paused standby would not disconnect.
		if err := standby.Exec(ctx, "SELECT pg_wal_replay_pause()"); err != nil { // It receives commits, but shows none until its promotion.
			return err
		}
	}
	if err := p.more(ctx, "a region takes payments with a synchronous standby", 5, route(f.Region, f.Region)); err != nil {
		return err
	}
	if f.Kind == promotedCutOff {
		if err := p.commitWithoutStandby(ctx, f, region, standby); err != nil {
			return err
		}
	}
	before := p.counted(Unanswered)
	if err := region.Database.Kill(); err != nil {
		return err
	}
	if f.Kind == promotedLate {
		if err := region.UseDatabase(standby); err != nil {
			return err
		}
	}
	promote := func() error { return errors.Join(standby.Promote(ctx), region.UseDatabase(standby)) }
	if err := p.hold(ctx, f, "requests unanswered before the promotion", p.unansweredSince(before), func() error {
		if f.Partitioned {
			return p.promoteInPartition(ctx, region, promote)
		}
		return errors.Join(p.forbidStatus(ctx, "status asks for no recovery before a promotion", recoveryAdvice), promote())
	}); err != nil {
		return err
	}
	noAlarm := func() error { return p.forbidStatus(ctx, "a correct promotion raises no alarm", lossAlarm) }
	if f.Kind == promotedLate { // Until its promotion the standby did lack commits.
		return p.await(ctx, "the alarm ends with the promotion", noAlarm)
	}
	return errors.Join(noAlarm(), p.everyRoutePays(ctx), noAlarm())
}

// promoteInPartition requires that the new server takes no payment until the other regions can know of it.
func (p *player) promoteInPartition(ctx context.Context, region *proc.Region, promote func() error) error {
	for _, other := range regionNames[:len(p.shops)] {
		for _, link := range p.linksBetween(region.Name, other) {
			if err := link.Cut(netproxy.Drop); err != nil {
				return err
			}
			defer link.Heal()
		}
	}
	if err := promote(); err != nil {
		return err
	}
	if err := p.awaitStatus(ctx, "the status says that the new server waits", "waits for the coordinators of"); err != nil {
		return err
	}
	local := p.scriptedPayment(region.Accounts[0])
	if value, err := p.attempt(ctx, p.outcome.Fault.Kind, local, p.indexOf(region.Name), local.send); err == nil && value == history.Committed {
		return &Violation{"a possible copy of a database takes no payment", fmt.Errorf("%s was paid", local.Key)}
	}
	p.effect("the promoted standby of %s waited for the partition's end", region.Name)
	return nil
}

// commitWithoutStandby leaves commits on the primary that the promotion will lose. None of them may be acknowledged.
func (p *player) commitWithoutStandby(ctx context.Context, f Fault, region *proc.Region, standby *proc.Server) error {
	if err := p.disconnectStandby(ctx, region, standby); err != nil {
		return err
	}
	cancelled, err := p.requireNoAcknowledgement(ctx, f, region)
	p.effect("%s %s: %d commits are only on the primary", f.Kind, f.Region, cancelled)
	return errors.Join(err, need(cancelled > 0, "%s: %w: no commit waited for the standby", f, ErrNoEffect))
}

// promoteAsynchronous promotes a standby that lacks acknowledged commits. The region must stop until it is recovered.
// The other regions receive those commits first, so the clients' answers remain the oracle.
func (p *player) promoteAsynchronous(ctx context.Context, f Fault, region *proc.Region) error {
	standby, err := p.startStandby(ctx, region)
	if err != nil {
		return err
	}
	if f.Unreplicated {
		return p.loseLastPayment(ctx, f, region, standby)
	}
	if err := p.disconnectStandby(ctx, region, standby); err != nil {
		return err
	}
	buyer, err := p.newBuyer(ctx, f.Region)
	if err != nil {
		return err
	}
	if err := errors.Join(p.awaitCommit(ctx, "a buyer spends everything", p.newPayment(buyer, region.Accounts[0], proc.Deposit), f.Region),
		p.more(ctx, "a region takes payments without its asynchronous standby", 10, route(f.Region, f.Region))); err != nil {
		return err
	}
	resume, err := p.pauseLoad(ctx)
	defer resume()
	if err != nil {
		return err
	}
	if err := p.replacePrimary(ctx, f, region, standby); err != nil {
		return err
	}
	resume()
	if err := p.refuseOverdraft(ctx, p.newPayment(buyer, region.Accounts[0], 1), f.Region, func() error {
		return p.holdUntilRecovered(ctx, f, "participant-database.md", func() error { return p.recoverRegion(ctx, Fault{Region: f.Region}) })
	}); err != nil {
		return err
	}
	return p.requireRecovered(ctx, buyer, 0)
}

// loseLastPayment promotes a standby that lacks a payment which Kafka has not carried either.
// Its buyer must not spend that money again before an operator has accepted the loss, and the lost window must contain it.
func (p *player) loseLastPayment(ctx context.Context, f Fault, region *proc.Region, standby *proc.Server) error {
	buyer, resume, err := p.stopReplication(ctx, f.Region)
	if err != nil {
		return err
	}
	defer resume()
	if err := errors.Join(p.awaitStandbys(ctx, region, "replay_lsn = pg_current_wal_lsn()", 1), p.disconnectStandby(ctx, region, standby)); err != nil {
		return err
	}
	before, err := journalRows(ctx, region)
	if err != nil {
		return err
	}
	lost, lostAt := p.newPayment(buyer, region.Accounts[0], proc.Deposit), time.Now()
	if err := p.awaitCommit(ctx, "a buyer spends everything without Kafka", lost, f.Region); err != nil {
		return err
	}
	if err := p.await(ctx, "the payment leaves etcd for the journal", func() error {
		var status struct{ Open int }
		rows, err := journalRows(ctx, region)
		return errors.Join(err, p.call(ctx, p.adminURL(p.indexOf(f.Region), "/v1/region/status"), nil, nil, &status), need(rows > before && status.Open == 0, "it has not"))
	}); err != nil {
		return err
	}
	region.Coordinators[0].Kill() // It could publish the payment from its memory.
	if err := p.replacePrimary(ctx, f, region, standby); err != nil {
		return err
	}
	for _, broker := range brokersOf(region) {
		if err := broker.Start(ctx); err != nil {
			return err
		}
	}
	if err := region.Coordinators[0].Launch(); err != nil {
		return err
	}
	resume()
	if err := p.refuseOverdraft(ctx, p.newPayment(buyer, region.Accounts[0], 1), f.Region, func() error {
		return p.holdUntilRecovered(ctx, f, "participant-database.md", func() error { return p.requireConsentAsked(ctx, f.Region) })
	}); err != nil {
		return err
	}
	if err := errors.Join(p.recoverRegion(ctx, Fault{Region: f.Region}, "--disks-lost", "--confirm-region", f.Region), p.requireInLostWindow(ctx, lostAt, "region", "history")); err != nil {
		return err
	}
	return errors.Join(p.awaitCommit(ctx, "the client repeats the lost payment", lost, f.Region), p.awaitBalance(ctx, buyer, 0))
}

func (p *player) requireConsentAsked(ctx context.Context, region string) error {
	out, err := p.output(ctx, recoveryOf(region)...)
	if err == nil || !strings.Contains(out, "nothing was given up") {
		return &Violation{"a recovery stops before it gives a payment up", errors.Join(err, fmt.Errorf("it prints:\n%s", out))}
	}
	return nil
}

// replacePrimary promotes a standby, and requires that the journal has fewer rows afterwards.
func (p *player) replacePrimary(ctx context.Context, f Fault, region *proc.Region, standby *proc.Server) error {
	before, err := journalRows(ctx, region)
	if err != nil {
		return err
	}
	if err := errors.Join(region.Database.Kill(), standby.Promote(ctx), region.UseDatabase(standby)); err != nil {
		return err
	}
	after, err := journalRows(ctx, region)
	if err != nil {
		return err
	}
	p.effect("%s %s: the promotion lost %d journal rows", f.Kind, f.Region, before-after)
	return need(after < before, "%s: %w: the standby had every row", f, ErrNoEffect)
}

func journalRows(ctx context.Context, region *proc.Region) (n int64, _ error) {
	err := bench.Query(ctx, region.Journal, "SELECT count(*) FROM lockstep_journal", []any{&n}, nil)
	return n, err
}
