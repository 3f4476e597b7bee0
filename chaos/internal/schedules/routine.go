package schedules

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file draws and plays routine work, after which payments must continue without a command.

const (
	restartCoordinator = "restart-coordinator"
	restartService     = "restart-service"
	restartDatabase    = "restart-database"
	restartKafka       = "restart-kafka"
	switchover         = "switchover"
	wrongClock         = "wrong-clock"
)

var routineWork = []string{restartCoordinator, restartService, restartDatabase, restartKafka, switchover, wrongClock}

// isRoutine reports whether a fault, and each that it contains, is routine work or a full disk.
func (f Fault) isRoutine() bool {
	return !slices.ContainsFunc(f.withInner(), func(f Fault) bool { return f.Kind != fullDisk && !slices.Contains(routineWork, f.Kind) })
}

// WithRoutineWork appends routine work or a full disk. Two times in three, another of these overlaps it in another region.
// volumes and clocks say whether the machine can fill a disk and set a server's clock.
func (s Schedule) WithRoutineWork(volumes, clocks bool) Schedule {
	random := rand.New(rand.NewPCG(s.Seed, 2))
	draw := func(region, except string) Fault {
		// Backups and standbys do not fit on a volume.
		needsRoom := func(f Fault) bool {
			replacesDisks := slices.Contains([]string{disksOutage, oldDisksOutage, expiredDisksOutage, unreplicatedOutage}, f.Outage)
			return f.rollsBack(region) || f.Region == region && (f.Restored || replacesDisks || slices.Contains(disasters, f.Kind))
		}
		isImpossible := map[string]bool{
			fullDisk:   !volumes || slices.ContainsFunc(s.Scenarios, needsRoom),
			switchover: slices.Contains(regionsWith(fullDisk, s.Scenarios), region),
			wrongClock: !clocks,
		}
		kinds := slices.DeleteFunc(append([]string{fullDisk}, routineWork...), func(kind string) bool { return kind == except || isImpossible[kind] })
		return Fault{Kind: kinds[random.IntN(len(kinds))], Region: region}
	}
	order := random.Perm(s.Regions)
	f := draw(regionNames[order[0]], "")
	if random.IntN(3) > 0 {
		f.During = []Fault{draw(regionNames[order[1]], f.Kind)}
	}
	s.Scenarios = append(slices.Clip(s.Scenarios), f)
	return s
}

func (p *player) doRoutineWork(ctx context.Context, f Fault, region *proc.Region) error {
	switch f.Kind {
	case wrongClock:
		return p.setClock(ctx, f, region)
	case switchover:
		return p.switchOver(ctx, f, region)
	case restartDatabase:
		return p.restart(ctx, f, func() error { return region.Database.StopPostgres(ctx) }, func() error { return p.startDatabase(ctx, region) })
	}
	node := map[string]*proc.Node{restartCoordinator: region.Coordinators[0], restartService: region.Wallet, restartKafka: region.Broker}[f.Kind]
	stop := func() error {
		err := p.terminate(ctx, node)
		const jvmAfterSIGTERM = 143
		if exit, hasExited := errors.AsType[*exec.ExitError](err); hasExited && f.Kind == restartKafka && exit.ExitCode() == jvmAfterSIGTERM {
			return nil
		}
		return err
	}
	return p.restart(ctx, f, stop, node.Launch) // An enclosing fault may keep it from becoming ready.
}

// restart keeps a server stopped only for the faults that overlap it.
func (p *player) restart(ctx context.Context, f Fault, stop, start func() error) error {
	p.recorder.Inject(f.label())
	p.faultStarted()
	if err := stop(); err != nil {
		return err
	}
	p.effect("%s: the server has stopped in order", f.label())
	if err := p.injectAll(ctx, f.During); err != nil {
		return err
	}
	if err := p.more(ctx, "clients keep sending", faultAttempts/2, Attempts); err != nil {
		return err
	}
	if err := p.requireHeadline(ctx); err != nil {
		return err
	}
	return start()
}

// switchOver loses nothing, because PostgreSQL sends its whole log to a connected standby before it stops.
func (p *player) switchOver(ctx context.Context, f Fault, region *proc.Region) error {
	standby, err := p.startStandby(ctx, region)
	if err != nil {
		return err
	}
	return p.restart(ctx, f, func() error { return region.Database.StopPostgres(ctx) },
		func() error { return errors.Join(standby.Promote(ctx), region.UseDatabase(standby)) })
}

// setClock makes PostgreSQL's clock jump a day forward, and back when it heals.
func (p *player) setClock(ctx context.Context, f Fault, region *proc.Region) error {
	if err := region.Database.SetClock(24 * time.Hour); err != nil {
		return fmt.Errorf("set the clock of %s's database: %w", region.Name, err)
	}
	return p.hold(ctx, f, "hours by which PostgreSQL's clock is ahead", func() (int64, error) {
		seconds, err := countIn(ctx, region, "SELECT extract(epoch FROM now())::bigint")
		return int64(time.Until(time.Unix(seconds, 0)).Round(time.Hour).Hours()), err
	}, func() error { return region.Database.SetClock(0) })
}
