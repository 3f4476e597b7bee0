package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/alter"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file chooses and alters the rows of a drift sweep. No two concern the same branch, account, fence or release,
// so one scan serves them all, and a finding counts only for the row that it names.

// sample is one altered row.
type sample struct {
	Change string `json:"change"`
	Before string `json:"before"`
	After  string `json:"after"`
	// Classes are those of the findings. There are none if the scan missed the change.
	Classes []string `json:"classes"`
	// Descriptions has each finding's account, text and differences. Unexplained says what they all fail to name, or is empty.
	Descriptions []string `json:"descriptions"`
	Unexplained  string   `json:"unexplained,omitempty"`
	// Repaired means that drift apply resolved them. Reviewed means that they were quarantined, and the runbook's steps did.
	Repaired bool `json:"repaired"`
	Reviewed bool `json:"reviewed"`

	change        alter.Change
	before, after alter.Row
	subjects      []string
	mayNeedReview bool
}

// finding has the fields of a drift finding that the sweep reads.
type finding struct {
	ID, Class, Region, Gid, Branch, Account, Status, Text string
	Slot                                                  int
	Differences                                           []rowdiff.Difference
}

func (f finding) subject() string {
	switch {
	case f.Gid != "":
		return f.Gid + " " + f.Branch
	case f.Account != "":
		return f.Account
	}
	return fmt.Sprint("slot ", f.Slot)
}

// subjectsOf returns the subjects that findings about a row may have.
func (d *damage) subjectsOf(table string, row alter.Row) (subjects []string, _ error) {
	if row == nil {
		return nil, nil
	}
	if table == outcomeTable {
		return d.postings.subjectsOf(row)
	}
	var r struct {
		ID                 any
		Gid, Account, Name string
		Branch             string `json:"branch_id"`
		Slot, Epoch        int
	}
	if err := json.Unmarshal(row, &r); err != nil {
		return nil, fmt.Errorf("decode a row of %s: %w", table, err)
	}
	if id, isText := r.ID.(string); isText && r.Account == "" {
		r.Account = id
	}
	if strings.HasSuffix(table, "lockstep_released") {
		r.Gid = fmt.Sprintf("release %d/%d", r.Slot, r.Epoch)
	}
	if strings.HasSuffix(table, "_format") {
		r.Gid = table + " " + r.Name
	}
	if r.Gid != "" && r.Account != "" {
		subjects = append(subjects, r.Account)
	}
	return append(subjects, finding{Gid: r.Gid, Branch: r.Branch, Account: r.Account, Slot: r.Slot}.subject()), nil
}

// damage is what a sweep has done to a region's database.
type damage struct {
	region, db string
	postings   postings
	samples    []*sample
	// skipped lists the changes that are not samples, by reason.
	skipped map[string][]string
}

// The reasons for skipping a change.
const (
	skipHarmless    = "as harmless"
	skipStopping    = "that stop the database"
	skipNoRow       = "without a row to alter"
	skipRejected    = "rejected by the database"
	skipOverwritten = "overwritten by the service"
)

func (d *damage) skip(reason string, c alter.Change) {
	d.skipped[reason] = append(d.skipped[reason], c.String())
}

// alterRows makes every change, or one in each table. It makes all changes of outcomeTable, which stands for most barrier rows.
func (d *damage) alterRows(ctx context.Context, seed uint64, everyColumn bool) error {
	changes, err := alter.Changes(ctx, d.db)
	if err != nil {
		return fmt.Errorf("read the schema: %w", err)
	}
	if d.postings, err = readPostings(ctx, d.db); err != nil {
		return fmt.Errorf("read the postings: %w", err)
	}
	random := rand.New(rand.NewPCG(seed, 0))
	random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	for _, c := range changes {
		switch exempt := rowsUnder(harmless, c); {
		case exempt == allRows:
			d.skip(skipHarmless, c)
		case rowsUnder(stopping, c) == allRows:
			d.skip(skipStopping, c)
		case everyColumn || c.Table == outcomeTable || !slices.ContainsFunc(d.samples, func(s *sample) bool { return s.change.Table == c.Table }):
			if err := d.alterFreeRow(ctx, c, "NOT ("+exempt+")", random.Uint64()); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *damage) alterFreeRow(ctx context.Context, c alter.Change, condition string, seed uint64) error {
	rows, err := c.Candidates(ctx, d.db, condition, seed)
	if err != nil {
		return err
	}
	for _, row := range rows {
		subjects, err := d.subjectsOf(c.Table, row)
		if err != nil {
			return err
		}
		if len(subjects) > 0 && !slices.ContainsFunc(subjects, d.isTaken) {
			return d.apply(ctx, &sample{Change: c.String(), Before: string(row), change: c, before: row, subjects: subjects})
		}
	}
	d.skip(skipNoRow, c)
	return nil
}

func (d *damage) isTaken(subject string) bool {
	return slices.ContainsFunc(d.samples, func(s *sample) bool { return slices.Contains(s.subjects, subject) })
}

func (d *damage) apply(ctx context.Context, s *sample) (err error) {
	c := s.change
	if s.mayNeedReview, err = c.Meets(ctx, d.db, s.before, rowsUnder(reviewed, c)); err != nil {
		return err
	}
	if s.after, err = c.Apply(ctx, d.db, s.before, alteredValues[c.Column]); errors.Is(err, alter.ErrRejected) {
		d.skip(skipRejected, c)
		return nil
	} else if err != nil {
		return err
	}
	renamed, err := d.subjectsOf(c.Table, s.after)
	s.After = string(s.after)
	s.subjects = append(s.subjects, renamed...)
	d.samples = append(d.samples, s)
	return err
}

// findingsOf returns the findings that name a sample's row.
func (d *damage) findingsOf(s *sample, all []finding) []finding {
	return slices.DeleteFunc(slices.Clone(all), func(f finding) bool { return f.Region != d.region || !slices.Contains(s.subjects, f.subject()) })
}

func (d *damage) restore(ctx context.Context, s *sample) error {
	return s.change.Undo(ctx, d.db, s.before, s.after)
}
