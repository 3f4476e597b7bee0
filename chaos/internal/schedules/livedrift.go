package schedules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/planted"
)

// This file plants drift while clients pay, and leaves it to the background scanner.

// detectionLimit is the scanner's promise. It counts from the time at which the scanner can reach what it must compare.
const detectionLimit = time.Minute

func (p *player) driftUnderLoad(ctx context.Context, region string) error {
	verified, err := p.awaitVerified(ctx, region)
	if err != nil {
		return err
	}
	label := "altered rows in " + region
	p.recorder.Inject(label)
	all, err := planted.AlterRecent(ctx, p.region(region), verified, "")
	if err != nil {
		return err
	}
	p.effect("altered %d verified rows in %s while clients paid", len(all), region)
	if err := p.awaitDetection(ctx, region, "", all); err != nil {
		return err
	}
	if err := p.repair(ctx, all); err != nil {
		return err
	}
	p.recorder.Heal(label)
	return nil
}

// driftDuringPartition alters postings on the scanner's side of a partition, and journal rows on the other. A region that does not
// answer must hide no finding elsewhere, so hold heals the partition only when the postings are reported.
func (p *player) driftDuringPartition(ctx context.Context, f Fault, cut func() error, hold func(beforeHealing func() error) error) error {
	verified, err := p.awaitVerified(ctx, f.Region) // That time stops once the links are cut.
	if err != nil {
		return err
	}
	near, err := planted.ScannerOf(p.region(f.Region)).Region(ctx)
	if err := errors.Join(err, cut()); err != nil {
		return err
	}
	far := f.Region
	if far == near {
		far = f.To
	}
	postings, err := planted.AlterPostings(ctx, p.region(near), verified, "")
	if err != nil {
		return err
	}
	records, err := planted.AlterJournal(ctx, p.region(far), verified)
	if err != nil {
		return err
	}
	p.recorder.Step("rows altered: postings in " + near + ", journal in " + far)
	p.effect("altered verified postings in %s, which scans, and journal rows in %s while clients paid", near, far)
	all := slices.Concat(postings, records)
	early, late := postings, records
	if len(f.During) > 0 { // A further fault can stop the scanner or move it to the other side.
		early, late = nil, all
	}
	if err := hold(func() error { return p.awaitDetection(ctx, near, " during the partition", early) }); err != nil {
		return err
	}
	if err := p.awaitDetection(ctx, near, " after the partition", late); err != nil {
		return err
	}
	return p.repair(ctx, all)
}

// driftBeforeFailover alters journal rows in the failover's target, and waits for their findings, which stay open through the failover.
// Without a second journal, a lone survivor could not find them. plantPostings is to be called just before the region dies.
func (p *player) driftBeforeFailover(ctx context.Context, f Fault) (records []*planted.Alteration, plantPostings func() ([]*planted.Alteration, error), _ error) {
	if !f.Drift {
		return nil, func() ([]*planted.Alteration, error) { return nil, nil }, nil
	}
	verified, err := p.awaitVerified(ctx, f.To)
	if err != nil {
		return nil, nil, err
	}
	if records, err = planted.AlterJournal(ctx, p.region(f.To), verified); err != nil {
		return nil, nil, err
	}
	p.recorder.Step("rows altered: journal in " + f.To)
	return records, func() ([]*planted.Alteration, error) {
		p.recorder.Step("rows altered: postings in " + f.To)
		p.effect("altered verified journal rows in %s, and postings just before %s died", f.To, f.Region)
		// A failover blocks each altered account that it takes over, and the clients would all wait for those.
		return planted.AlterPostings(ctx, p.region(f.To), verified, "{"+f.To)
	}, p.awaitDetection(ctx, f.To, " before the failover", records)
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
func (p *player) awaitDetection(ctx context.Context, region, when string, all []*planted.Alteration) error {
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
			result.Violations = append(result.Violations, fmt.Sprintf("%s, and no finding names it within %v%s", a.What, detectionLimit, when))
		}
	}
	result.Armed = true
	result.Arming = fmt.Sprintf("recall %d of %d%s, the last after %v", len(all)-result.Count, len(all), when, longest.Round(time.Second))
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
