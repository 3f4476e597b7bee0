package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/recall"
)

// sweep alters rows after a clean scan, with the clients stopped. Each must be found, and then repaired or left for review.
func (p *player) sweep(ctx context.Context, f Fault) (err error) {
	if _, err := p.compare(ctx); err != nil {
		return err
	}
	d := &damage{region: f.Region, db: p.region(f.Region).DB, skipped: map[string][]string{}}
	if err := p.await(ctx, "booking empties the outboxes", func() error {
		var listed int
		err := bench.Query(ctx, d.db, "SELECT (SELECT count(*) FROM shop_outbox) + (SELECT count(*) FROM gateway_outbox)", []any{&listed}, nil)
		return errors.Join(err, need(listed == 0, "%d rows are left", listed))
	}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, writeJSON(filepath.Join(p.Out, "drift.json"), d.samples)) }()
	if err := d.alterRows(ctx, p.Seed, f.EveryColumn); err != nil {
		return err
	}
	p.recorder.Step("rows altered: each table in " + f.Region + ", with the clients stopped")
	p.effect("altered %d rows in %s", len(d.samples), f.Region)
	if err := p.detect(ctx, d); err != nil {
		return err
	}
	unresolved := p.resolve(ctx, d)
	var samples []sample
	for _, s := range d.samples {
		samples = append(samples, *s)
		p.say("%s: findings %v, repaired: %t, reviewed: %t; %s", s.Change, s.Classes, s.Repaired, s.Reviewed, s.subjects[0])
	}
	for _, reason := range slices.Sorted(maps.Keys(d.skipped)) {
		p.effect("left out %d changes %s", len(d.skipped[reason]), reason)
		p.say("%v", slices.Sorted(slices.Values(d.skipped[reason])))
	}
	result, err := judgeRecall(samples)
	p.outcome.Checks = append(p.outcome.Checks, result)
	return errors.Join(unresolved, err)
}

// scan runs drift run or drift verify. It returns the printed findings even if the command fails.
func (p *player) scan(ctx context.Context, command string) (found []finding, _ error) {
	out, err := p.output(ctx, append([]string{"drift", command, "-o", "json"}, scanAll...)...)
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "{") {
			found = append(found, finding{})
			err = errors.Join(err, json.Unmarshal([]byte(line), &found[len(found)-1]))
		}
	}
	return found, err
}

func (s *sample) missed() bool { return len(s.Classes) == 0 }

// detect records each sample's findings, and restores the rows that have none.
func (p *player) detect(ctx context.Context, d *damage) error {
	// A scan leaves a fence to the next one if a coordinator's announcement changes it meanwhile.
	for scans := 0; scans < 2 && slices.ContainsFunc(d.samples, (*sample).missed); scans++ {
		var found []finding
		if err := p.await(ctx, "a drift scan completes", func() (err error) {
			found, err = p.scan(ctx, "run")
			return err
		}); err != nil {
			return err
		}
		for _, s := range d.samples {
			if err := s.describe(d.findingsOf(s, found)); err != nil {
				return err
			}
			for _, f := range d.findingsOf(s, found) {
				if !slices.Contains(s.Classes, f.Class) {
					s.Classes = append(s.Classes, f.Class)
				}
			}
		}
	}
	var counted []*sample
	for _, s := range d.samples {
		if s.missed() {
			if persists, err := s.change.Persists(ctx, d.db, s.before, s.after); err != nil {
				return err
			} else if !persists {
				d.skip(skipOverwritten, s.change)
				continue
			}
			if err := d.restore(ctx, s); err != nil {
				return err
			}
		}
		counted = append(counted, s)
	}
	d.samples = counted
	return nil
}

// repairRounds allows for repairs that depend on each other or on a review.
const repairRounds = 6

// resolve repeats drift apply, drift verify and the review of quarantined findings until verify passes.
func (p *player) resolve(ctx context.Context, d *damage) error {
	var failure error
	for range repairRounds {
		refused := p.command(ctx, "drift", "apply")
		left, err := p.scan(ctx, "verify")
		if err == nil {
			for _, s := range d.samples {
				s.Repaired = !s.missed() && !s.Reviewed
			}
			return nil
		}
		failure = errors.Join(refused, err)
		for _, s := range d.samples {
			if err := p.review(ctx, d, s, d.findingsOf(s, left)); err != nil {
				return err
			}
		}
	}
	return &Violation{"drift apply and the runbook resolve every finding", failure}
}

// review follows docs/runbooks/drift-quarantined.md for a row that has only quarantined findings left.
func (p *player) review(ctx context.Context, d *damage, s *sample, left []finding) error {
	if !s.mayNeedReview || len(left) == 0 || slices.ContainsFunc(left, func(f finding) bool { return f.Status != "quarantined" }) {
		return nil
	}
	if !s.Reviewed {
		s.Reviewed = true
		if err := d.restore(ctx, s); err != nil {
			return err
		}
	}
	for _, f := range left {
		// No scan closes the finding about a posting of an unknown transaction.
		if (f.Class == "D10" || f.Class == "D14") && s.Change == "lockstep_entry/gid" {
			return p.command(ctx, "drift", "decide", f.ID, "--accept", "--reason", "the altered row was deleted")
		}
	}
	return nil
}

// judgeRecall counts every miss as a violation, and every row whose findings do not name the change.
func judgeRecall(samples []sample) (check.Result, error) {
	result := check.Result{ID: "E1", Title: "a drift scan finds each altered row, and names the change", Required: true, Examined: len(samples)}
	var missed, repaired, byOperator int
	for _, s := range samples {
		if s.Unexplained != "" {
			result.Count++
			result.Violations = append(result.Violations, fmt.Sprintf("the findings of %s do not name %s: %.600q", s.Change, s.Unexplained, s.Descriptions))
		}
		switch {
		case s.missed():
			missed++
			result.Count++
			result.Violations = append(result.Violations, fmt.Sprintf("%s was missed: %.300s became %.300q", s.Change, s.Before, s.After))
		case s.Repaired:
			repaired++
		case s.Reviewed:
			byOperator++
		}
	}
	bound, err := recall.Lower(len(samples), missed, 0.05)
	result.Armed = missed < len(samples)
	result.Arming = fmt.Sprintf("recall %d of %d (at least %.1f%% at 95%% confidence), %d repaired automatically, %d after review",
		len(samples)-missed, len(samples), 100*bound, repaired, byOperator)
	return result, err
}
