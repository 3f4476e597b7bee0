package retries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/alter"
	"github.com/lockstep-tx/lockstep/chaos/recall"
)

// sample is one altered row.
type sample struct {
	Change string `json:"change"`
	alter.Row
	// Classes are those of the findings. There are none if the scan missed the change.
	Classes []string `json:"classes"`
	// Repaired means that drift apply led to a clean scan. Otherwise the suite restored the row.
	Repaired bool `json:"repaired"`
}

// sweep alters one row at a time between clean scans, with the clients stopped. Any finding is therefore caused by that row.
func (p *player) sweep(ctx context.Context, f Fault) (err error) {
	if _, err := p.compare(ctx); err != nil {
		return err
	}
	db := p.region(f.Region).DB
	changes, err := alter.Changes(ctx, db)
	if err != nil {
		return fmt.Errorf("read the schema: %w", err)
	}
	random := rand.New(rand.NewPCG(p.Seed, 0))
	random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	var samples []sample
	defer func() { err = errors.Join(err, writeJSON(filepath.Join(p.setup.Out, "drift.json"), samples)) }()
	altered, empty := map[string]bool{}, map[string]bool{}
	for _, change := range changes {
		if reason(localData, change.String()) != "" || empty[change.Table] || altered[change.Table] && !f.EveryColumn {
			continue
		}
		row, err := change.Apply(ctx, db, random.Uint64())
		if err != nil {
			return err
		}
		if row.Before == "" {
			empty[change.Table] = true
			continue
		}
		altered[change.Table] = true
		s := sample{Change: change.String(), Row: row}
		err = p.detect(ctx, &s, func() error { return change.Undo(ctx, db, row) })
		samples = append(samples, s)
		if err != nil {
			return err
		}
		p.say("%s: findings %v, repaired: %t; row %.100s", change, s.Classes, s.Repaired, row.Before)
	}
	p.effect("altered %d rows in %d tables of %s; empty tables: %v", len(samples), len(altered), f.Region, slices.Sorted(maps.Keys(empty)))
	result, err := judgeRecall(samples)
	p.outcome.Checks = append(p.outcome.Checks, result)
	return err
}

// scan returns the classes of a scan's findings, and whether any of them has an automatic repair.
func (p *player) scan(ctx context.Context) (classes []string, repairable bool, _ error) {
	var out string
	err := p.await(ctx, "a drift scan completes", func() (err error) {
		out, err = p.operate(ctx, nil, append([]string{"drift", "run", "-o", "json"}, scanAll...)...)
		return err
	})
	for line := range strings.Lines(out) {
		var finding struct{ Class, Repair, Status string }
		if strings.HasPrefix(line, "{") {
			err = errors.Join(err, json.Unmarshal([]byte(line), &finding))
			classes = append(classes, finding.Class)
			repairable = repairable || finding.Repair != "" && finding.Status == "open"
		}
	}
	slices.Sort(classes)
	return slices.Compact(classes), repairable, err
}

// repairRounds allows for repairs that depend on each other.
const repairRounds = 3

func (p *player) detect(ctx context.Context, s *sample, undo func() error) error {
	classes, repairable, err := p.scan(ctx)
	if s.Classes = classes; err != nil || len(classes) == 0 {
		return errors.Join(err, undo())
	}
	repair := func() error { return errors.Join(p.command(ctx, "drift", "apply"), p.verifyDrift(ctx)) }
	for round := 0; repairable && round < repairRounds; round++ {
		if s.Repaired = repair() == nil; s.Repaired {
			return nil
		}
	}
	if err := undo(); err != nil || p.verifyDrift(ctx) == nil {
		return err
	}
	return p.await(ctx, "the scan is clean after "+s.Change+" is restored", repair)
}

// judgeRecall counts every miss as a violation.
func judgeRecall(samples []sample) (check.Result, error) {
	result := check.Result{ID: "E1", Title: "a drift scan finds each altered row", Required: true, Examined: len(samples)}
	var missed []string
	repaired := 0
	for _, s := range samples {
		if s.Repaired {
			repaired++
		}
		if len(s.Classes) > 0 {
			continue
		}
		missed = append(missed, s.Change)
		result.Count++
		result.Violations = append(result.Violations, fmt.Sprintf("%s was missed: %.300s became %.300q", s.Change, s.Before, s.After))
	}
	bound, err := recall.Lower(len(samples), len(missed), 0.05)
	result.Armed = len(missed) < len(samples)
	result.Arming = fmt.Sprintf("recall %d of %d (at least %.1f%% at 95%% confidence), %d repaired automatically; missed: %v",
		len(samples)-len(missed), len(samples), 100*bound, repaired, missed)
	return result, err
}
