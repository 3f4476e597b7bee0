package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/bed"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file has the contenders that run in two regions.

const (
	// protectedLimit bounds the wait until --survive region is in effect.
	protectedLimit = 2 * time.Minute
	// A deployment is quiet while it uses less than quietShare of a core. quietLimit bounds the wait for that.
	quietShare = 0.2
	quietLimit = time.Minute
)

// startRegions gives the clients the first region's coordinator, whose newGid chooses its own slots.
func (r *Rig) startRegions(ctx context.Context, name, dir string) (*Contender, error) {
	flags := slices.Clone(r.LockstepArgs)
	if name == LockstepSurvive {
		flags = append(flags, "--survive", "region")
	}
	b, err := bed.New(ctx, bed.Config{Kafka: "embedded", Dir: dir, Bin: r.BinDir, Direct: true, ThreeArbiters: true, Flags: &flags})
	r.defers(func(context.Context) error { b.Close(); return nil })
	if err != nil {
		return nil, err
	}
	if name == LockstepSurvive {
		if err := awaitProtection(ctx, b); err != nil {
			return nil, err
		}
	}
	first := b.Regions[0]
	c := &Contender{Name: name, Process: first.Coordinator(), HTTPBase: "http://" + first.HTTP + "/api/dtmsvr", GRPCAddr: first.GRPC, AdminAddr: first.Admin}
	c.otherPIDs = slices.DeleteFunc(b.PIDs(), func(pid int) bool { return pid == c.Process.PID })
	c.restart = func(context.Context) (*proc.Process, error) { return nil, fmt.Errorf("%s cannot be restarted", name) }
	return c, nil
}

// awaitProtection keeps a run from measuring sagas that would not survive a region.
func awaitProtection(ctx context.Context, b *bed.Bed) error {
	type status struct{ Survival struct{ Survives bool } }
	isUnprotected := func(s status) bool { return !s.Survival.Survives }
	for deadline := time.Now().Add(protectedLimit); ; {
		var regions []status
		out, err := b.Tool(ctx, "region", "status", "-o", "json", "--context", b.Regions[0].File)
		if err == nil {
			err = json.NewDecoder(strings.NewReader(out)).Decode(&regions)
		}
		if err == nil && len(regions) > 0 && !slices.ContainsFunc(regions, isUnprotected) {
			return nil
		}
		if time.Now().After(deadline) || !delay.Wait(ctx, time.Second) {
			return fmt.Errorf("the deployment did not enter --survive region within %v (error: %v); region status prints:\n%s", protectedLimit, err, out)
		}
	}
}

// awaitQuiet keeps a deployment's replication backlog from slowing the next contender.
func (c *Contender) awaitQuiet(ctx context.Context, dir string) error {
	const window = 500 * time.Millisecond
	for deadline := time.Now().Add(quietLimit); time.Now().Before(deadline); {
		before, err := c.meters(dir)
		if err != nil {
			return err
		}
		if !delay.Wait(ctx, window) {
			return context.Cause(ctx)
		}
		after, err := c.meters(dir)
		if err != nil {
			return err
		}
		if used := after.own.Add(after.server).Sub(before.own.Add(before.server)); used.CPU.Seconds() < quietShare*window.Seconds() {
			return nil
		}
	}
	return fmt.Errorf("%s was still busy %v after its load", c.Name, quietLimit)
}
