package retries

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/planted"
)

// This file plants drift while clients pay, and leaves it to the background scanner.

// detectionLimit is the scanner's promise. It counts from the time at which every region can be reached.
const detectionLimit = time.Minute

// plant alters rows in a region that the scanner has already verified, if the fault asks for drift.
func (p *player) plant(ctx context.Context, f Fault, region string) ([]*planted.Alteration, error) {
	if !f.Drift && f.Kind != drift {
		return nil, nil
	}
	verified, err := p.awaitVerified(ctx, region)
	if err != nil {
		return nil, err
	}
	buyers := ""
	if f.Kind == regionLoss { // A failover blocks each altered account that it takes over, and the clients would all wait for those.
		buyers = "{" + region
	}
	all, err := planted.AlterRecent(ctx, p.region(region), verified, buyers)
	p.effect("altered %d verified rows in %s while clients paid", len(all), region)
	return all, err
}

// awaitVerified returns the verified-up-to time once that includes some seconds of the current load.
func (p *player) awaitVerified(ctx context.Context, region string) (verified time.Time, err error) {
	err = p.await(ctx, "the scanner verifies some of the payments", func() (err error) {
		verified, err = planted.ScannerOf(p.region(region)).Verified(ctx)
		return errors.Join(err, need(verified.After(p.loadBegan.Add(6*time.Second)), "it has verified only up to %v", verified))
	})
	return verified, err
}

// awaitDetection adds the scanner's recall to the report. It starts no scan until the result is known.
func (p *player) awaitDetection(ctx context.Context, region string, all []*planted.Alteration) error {
	if len(all) == 0 {
		return nil
	}
	if err := planted.ScannerOf(p.region(region)).Await(ctx, all, time.Now().Add(detectionLimit)); err != nil {
		return err
	}
	result := check.Result{ID: "E2", Title: "the background scanner finds each row that is altered while clients pay", Required: true, Examined: len(all)}
	var longest time.Duration
	for _, a := range all {
		if longest = max(longest, a.Took); a.Took == 0 {
			result.Count++
			result.Violations = append(result.Violations, fmt.Sprintf("%s, and no finding names it within %v", a.What, detectionLimit))
		}
	}
	result.Armed = true
	result.Arming = fmt.Sprintf("recall %d of %d, the last after %v", len(all)-result.Count, len(all), longest.Round(time.Second))
	p.outcome.Checks = append(p.outcome.Checks, result)
	if result.Count > 0 {
		return &Violation{"the background scanner finds every altered row", errors.New(result.Violations[0])}
	}
	for _, command := range [][]string{{"region", "status", "--check"}, {"drift", "verify", "--since", "10s"}} {
		if p.command(ctx, command...) == nil {
			return &Violation{"no command reports success while rows are wrong", fmt.Errorf("lockstep %s %s has succeeded", command[0], command[1])}
		}
	}
	return nil
}

func (p *player) repair(ctx context.Context, all []*planted.Alteration) error {
	if len(all) == 0 {
		return nil
	}
	return p.await(ctx, "drift apply repairs the altered rows", func() error { return p.command(ctx, "drift", "apply") })
}

// withDrift plants drift in a fault's region if it asks for that. The scanner must find it once during has returned.
func (p *player) withDrift(ctx context.Context, f Fault, during func() error) error {
	all, err := p.plant(ctx, f, f.Region)
	if err == nil {
		err = during()
	}
	if err == nil {
		err = p.awaitDetection(ctx, f.Region, all)
	}
	if err != nil {
		return err
	}
	return p.repair(ctx, all)
}
