package schedules

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const (
	// faultAttempts is the least number of requests that clients make while a fault lasts.
	faultAttempts = 60
	databaseDelay = 40 * time.Millisecond
)

// ErrNoEffect means that a fault could not be shown to have taken effect.
var ErrNoEffect = errors.New("no proven effect")

// inject starts a fault, waits for its effect, plays the faults that it contains, and heals it. After an error nothing is healed.
func (p *player) inject(ctx context.Context, f Fault) error {
	if p.Survives() {
		defer p.service.noteFaults(describe(f.Kind, f.Region, f.To)...)()
	}
	return p.recorder.During(f.label(), func() error { return p.injectByKind(ctx, f) })
}

func (p *player) injectByKind(ctx context.Context, f Fault) error {
	region := p.region(f.Region)
	switch f.Kind {
	case partition:
		return p.cut(ctx, f, p.linksBetween(f.Region, f.To))
	case oneWay:
		return p.cut(ctx, f, p.links(f.Region, f.To))
	case noArbiter:
		return p.cut(ctx, f, region.ArbiterLinks)
	case kill:
		return p.killNode(ctx, f, region.Coordinators[0])
	case killService:
		return p.killNode(ctx, f, region.Wallet)
	case killDatabase:
		return p.killDatabase(ctx, f, region)
	case slowDatabase:
		return p.slowDatabase(ctx, f, region)
	case fullDisk:
		return p.fillDisk(ctx, f, region)
	case kafkaLeader:
		return p.changeLeaders(ctx, f, region)
	case handover:
		return p.handOverAndBack(ctx, f)
	case regionLoss:
		return p.loseRegion(ctx, f)
	}
	if slices.Contains(routineWork, f.Kind) {
		return p.doRoutineWork(ctx, f, region)
	}
	return p.injectDisaster(ctx, f, region)
}

func (p *player) injectDisaster(ctx context.Context, f Fault, region *proc.Region) error {
	switch f.Kind {
	case failingAccount:
		return p.failAccount(ctx, f, region)
	case standbyLoss:
		return p.loseStandby(ctx, f, region)
	case deadHost:
		return p.loseHost(ctx, f, region)
	case stuckSession:
		return p.holdSlot(ctx, f, region)
	case restoredDatabase, emptyDatabase:
		return p.replaceDatabase(ctx, f, region)
	case emptyDirectory, emptyStores:
		return p.loseDirectory(ctx, f, region)
	case wrongDatabase:
		return p.useWrongDatabase(ctx, f, region)
	case duplicateCoordinator:
		return p.duplicateCoordinator(ctx, f, region)
	case addedPartitions:
		return p.addPartitions(ctx, f, region)
	case readOnlyDatabase:
		return p.makeReadOnly(ctx, f, region)
	case lockedDatabase:
		return p.lockTable(ctx, f, region)
	case promotedStandby, promotedLate, promotedCutOff:
		return p.promoteSynchronous(ctx, f, region)
	case promotedAsynchronous:
		return p.promoteAsynchronous(ctx, f, region)
	case reversedFailover:
		return p.failOverAndBack(ctx, f)
	case diskLoss:
		return p.loseAllDisks(ctx, f)
	case secondFailover:
		return p.failOverTwice(ctx, f)
	case forkedRegion:
		return p.fork(ctx, f, region)
	case outdatedStores:
		return p.outdateStores(ctx, f)
	}
	return fmt.Errorf("%s cannot be injected under load", f)
}

func (p *player) injectAll(ctx context.Context, faults []Fault) error {
	for _, f := range faults {
		if err := p.inject(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// hold waits until measure is positive, plays the overlapping faults and calls heal. unit says what measure counts.
func (p *player) hold(ctx context.Context, f Fault, unit string, measure func() (int64, error), heal func() error) error {
	p.faultStarted()
	until := time.Now().Add(time.Duration(f.Seconds) * time.Second)
	var n int64
	if err := p.retry(ctx, func() (err error) {
		n, err = measure()
		return errors.Join(err, need(n > 0, "no %s", unit))
	}); err != nil {
		return fmt.Errorf("%s: %w: %w", f, ErrNoEffect, err)
	}
	p.effect("%s %s: %d %s", f.Kind, f.Region, n, unit)
	if err := p.injectAll(ctx, f.During); err != nil {
		return err
	}
	if err := p.more(ctx, "clients keep sending", faultAttempts, Attempts); err != nil {
		return err
	}
	if err := p.awaitNamed(ctx); err != nil {
		return err
	}
	if err := bench.Sleep(ctx, time.Until(until)); err != nil {
		return err
	}
	p.say("healing %s %s", f.Kind, f.Region)
	if err := heal(); err != nil {
		return err
	}
	return p.superviseService(ctx, f)
}

// superviseService does what a supervisor would after a fault of a database. A service that was restarted during that fault
// exits, because it cannot open its database. A service that has exited in any other situation stays down, and fails the scenario.
func (p *player) superviseService(ctx context.Context, f Fault) error {
	wasRestarted := slices.ContainsFunc(f.During, func(inner Fault) bool { return inner.Kind == killService && inner.Region == f.Region })
	service := p.region(f.Region).Wallet
	if !slices.Contains(unusableStores, f.Kind) || !wasRestarted || service.Alive() {
		return nil
	}
	p.effect("%s exited when it started without a usable database, and was started again", service.Name)
	return service.Start(ctx)
}

// links returns the links over which one region connects to another.
func (p *player) links(from, to string) []*netproxy.Link {
	return slices.DeleteFunc(slices.Clone(p.d.Links), func(k *netproxy.Link) bool { return !strings.HasPrefix(k.Counters().Route, from+"-"+to+"/") })
}

func (p *player) cut(ctx context.Context, f Fault, links []*netproxy.Link) error {
	dropped := func() (n int64) {
		for _, k := range links {
			n += int64(k.Counters().RefusedBytes)
		}
		return n
	}
	var before int64
	o := p.recorded(f.label(), cutOf(links))
	cut := func() error {
		before = dropped()
		return o.fail()
	}
	hold := func(beforeHealing func() error) error {
		return p.hold(ctx, f, "bytes dropped", func() (int64, error) { return dropped() - before, nil },
			func() error { return errors.Join(beforeHealing(), o.heal()) })
	}
	if f.Drift {
		return p.driftDuringPartition(ctx, f, cut, hold)
	}
	if err := cut(); err != nil {
		return err
	}
	return hold(func() error { return nil })
}

func (p *player) killNode(ctx context.Context, f Fault, node *proc.Node) error {
	before := p.counted(Unanswered)
	node.Kill()
	return p.hold(ctx, f, "requests unanswered while "+node.Name+" refused connections", func() (int64, error) {
		return p.counted(Unanswered) - before, need(node.Refuses(), "%s still listens", node.Name)
	}, node.Launch) // An enclosing fault may keep it from becoming ready.
}

func (p *player) killDatabase(ctx context.Context, f Fault, region *proc.Region) error {
	before := region.DatabaseLink.Counters().DialFailed
	if err := region.Database.Kill(); err != nil {
		return err
	}
	return p.hold(ctx, f, "connections refused by PostgreSQL", func() (int64, error) {
		return int64(region.DatabaseLink.Counters().DialFailed - before), nil
	}, func() error { return p.startDatabase(ctx, region) })
}

// startDatabase retries, because PostgreSQL does not start until the killed server's sessions have ended.
func (p *player) startDatabase(ctx context.Context, region *proc.Region) error {
	return p.retry(ctx, func() error { return region.Database.Start(ctx) })
}

func (p *player) slowDatabase(ctx context.Context, f Fault, region *proc.Region) error {
	link := region.DatabaseLink
	if err := link.Shape(netproxy.Back, netproxy.Shape{Delay: databaseDelay, Jitter: databaseDelay}); err != nil {
		return err
	}
	return p.hold(ctx, f, "bytes of PostgreSQL's answers delayed", func() (int64, error) { return int64(link.Waiting()), nil },
		func() error { return link.Shape(netproxy.Back, netproxy.Shape{}) })
}

func (p *player) fillDisk(ctx context.Context, f Fault, region *proc.Region) error {
	failures := func() (int64, error) {
		log, err := os.ReadFile(region.Database.Log())
		return int64(bytes.Count(log, []byte("No space left on device"))), err
	}
	before, err := failures()
	if err := errors.Join(err, region.DatabaseVolume.Sync(), region.DatabaseVolume.Fill()); err != nil {
		return err
	}
	return p.hold(ctx, f, "writes that PostgreSQL failed for lack of space", func() (int64, error) {
		n, err := failures()
		return n - before, err
	}, region.DatabaseVolume.Empty)
}

// changeLeaders kills a region's second broker while it leads partitions.
func (p *player) changeLeaders(ctx context.Context, f Fault, region *proc.Region) error {
	var before map[int32]int64
	if err := p.retry(ctx, func() (err error) {
		before, err = leaders(ctx, region)
		return errors.Join(err, need(before[2] > 0, "the second broker leads no partition"))
	}); err != nil {
		return fmt.Errorf("%s: %w: %w", f, ErrNoEffect, err)
	}
	region.SecondBroker.Kill()
	return p.hold(ctx, f, "partitions with a new leader", func() (int64, error) {
		now, err := leaders(ctx, region)
		return now[1] - before[1], err
	}, func() error { return region.SecondBroker.Start(ctx) })
}

// leaders counts a region's partitions by the id of their leader.
func leaders(ctx context.Context, region *proc.Region) (map[int32]int64, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(region.BrokerAddr))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	counts := map[int32]int64{}
	for _, topic := range metadata.Topics {
		for _, part := range topic.Partitions {
			counts[part.Leader]++
		}
	}
	return counts, nil
}
