package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file checks the sidecar's file against the rows, the records and the open holds. It commits nothing.

// Check is the check of the sidecar's start. It also reads every row and entry, and tries each branch.
func Check(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect) (Findings, error) {
	var layouts []*layout
	for _, own := range c.perTable() {
		l, err := checkedLayout(ctx, own, db, d, true)
		if err != nil {
			return nil, err
		}
		layouts = append(layouts, l)
	}
	var err error
	switch first := layouts[0]; {
	case !c.hasTables() && first.isUsable:
		err = errors.Join(first.checkHistoryKeys(ctx, db), rehearsal{first, db}.run(ctx))
	case c.hasTables() && findingsOf(layouts).refusal() == nil:
		err = (&rowRehearsal{db: db, layouts: layouts}).run(ctx)
	}
	if err != nil {
		return nil, err
	}
	findings := findingsOf(layouts)
	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return findings, nil
}

// findingsOf names the table in each finding of a file with tables.
func findingsOf(layouts []*layout) (all Findings) {
	for _, l := range layouts {
		for _, f := range l.findings {
			if l.isMember() && !strings.Contains(f.Text, strconv.Quote(l.Table)) && !strings.HasPrefix(f.Text, "branch ") {
				f.Text = fmt.Sprintf("table %q: %s", l.Table, f.Text)
			}
			all.add(f.Severity, "%s", f.Text)
		}
	}
	return all
}

// dataCheck adds to the findings of a layout that is not in use yet.
type dataCheck struct {
	*layout
	db *sql.DB
	// last is nil if the database has no listing.
	last *listing
	// isThorough also reads what the changes since last cannot affect.
	isThorough bool
}

func checkedLayout(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect, isThorough bool) (*layout, error) {
	l, err := readLayout(ctx, c, db, d)
	if err != nil || !l.isUsable {
		return l, err
	}
	check := dataCheck{layout: l, db: db, isThorough: isThorough}
	if check.last, err = l.readListing(ctx, db); err != nil {
		return nil, err
	}
	if check.last != nil && check.last.Owner != l.owner() {
		l.refuseOtherOwner(check.last.Owner)
		return l, nil
	}
	if shared, err := check.sharedIDs(ctx); err != nil {
		return nil, err
	} else if len(shared) > 0 {
		l.findings.add(Refusal, "%v", l.sharedIDError(shared[0]))
		return l, nil
	}
	if err := check.unvalidated(ctx); err != nil {
		return nil, err
	}
	if err := errors.Join(check.privileges(ctx), check.rowPrivileges(ctx), check.referrers(ctx), check.rows(ctx)); err != nil {
		return nil, err
	}
	isInUse, err := l.hasAccounts(ctx, db)
	switch {
	case err != nil:
		return nil, err
	case isInUse && l.isMember() && check.last == nil: // The table is new in the file.
		return l, check.otherNames(ctx)
	case isInUse:
		return l, errors.Join(check.accounts(ctx), check.holds(ctx), check.postings(ctx))
	}
	return l, check.otherNames(ctx)
}

// refuseOtherOwner keeps two participants from one table. Each would let the same balance be spent.
func (l *layout) refuseOtherOwner(owner string) {
	other := "a sidecar whose file has the key table"
	if owner != "" {
		other = fmt.Sprintf("the file with the name %q", owner)
	}
	l.findings.add(Refusal, "table %q belongs to %s, which keeps its own accounts of the rows; use that file, or stop it and copy the rows to a new table", l.Table, other)
}

func (l *layout) hasAccounts(ctx context.Context, db *sql.DB) (found bool, _ error) {
	err := l.eachPageOfFile(ctx, db, func(_ *sql.Tx, page recordPage) error {
		found = len(page) > 0
		return errEnough
	})
	if sqlformat.IsMissingTable(err) { // No sidecar has started here yet.
		return false, nil
	}
	return found, err
}

func (c dataCheck) sharedIDs(ctx context.Context) ([]string, error) {
	if c.hasUniqueKey {
		return nil, nil
	}
	return c.selectIDs(ctx, c.db, " GROUP BY "+quotedList(c.key)+" HAVING count(*) > 1 LIMIT 1")
}

// unvalidated finds a row that predates a constraint. PostgreSQL rejects every update of it.
func (c dataCheck) unvalidated(ctx context.Context) error {
	for _, check := range c.sql.Checks {
		if !check.Unvalidated {
			continue
		}
		if isBroken, err := hasRow(ctx, c.db, "SELECT 1 FROM "+c.sql.SQL()+" WHERE NOT ("+check.Expression+") LIMIT 1"); err != nil {
			return fmt.Errorf("evaluate the constraint %q: %w", check.Name, err)
		} else if isBroken {
			c.findings.add(Refusal, "a row breaks the NOT VALID constraint %q, which would reject each of its confirms; correct the rows, or drop the constraint", check.Name)
		}
	}
	return nil
}

// rows finds the rows that an adoption could not take, and those that a drift scan would then report.
func (c dataCheck) rows(ctx context.Context) error {
	if !c.isThorough {
		return c.scan(ctx, c.db, " WHERE 1 = 0", nil, nil) // This proves the privilege.
	}
	const maxNamed = 5
	count := 0
	err := c.scan(ctx, c.db, "", nil, func(id string, row state) error {
		cause := c.key.check(id)
		for _, f := range c.fields {
			cause = cmp.Or(cause, f.requireReadable(row))
		}
		if c.isMember() && cause == nil {
			_, cause = c.adoptionBytes(unadoptedRow{id: id, values: row}, c.file.Name)
		}
		for _, limit := range c.limits {
			isInRow := !slices.ContainsFunc(slices.Collect(maps.Keys(limit.signs)), func(key string) bool { return c.fieldOf[key] == nil })
			if cause == nil && limit.room(row.Columns) < 0 && isInRow {
				cause = fmt.Errorf("%s is beyond its %s of %s; correct the value or the bound", limit.column.name, limit.side, limit.text)
			}
		}
		if cause == nil {
			return nil
		}
		count++
		if count <= maxNamed {
			c.findings.add(Obstacle, "row %.80q: %v", id, cause)
		}
		return nil
	})
	if count > maxNamed {
		c.findings.add(Obstacle, "%d more rows have such problems", count-maxNamed)
	}
	return err
}

// otherNames finds accounts that were stored under another spelling of the key table.
func (c dataCheck) otherNames(ctx context.Context) error {
	others, err := c.records().OtherNames(ctx, c.db)
	if err != nil && !sqlformat.IsMissingTable(err) {
		return fmt.Errorf("look for other participants in the database: %w", err)
	}
	for _, name := range others {
		switch t, err := catalog.Read(ctx, c.db, c.dialect.Dialect, name); {
		case errors.Is(err, catalog.ErrNoTable), sqlformat.IsDenied(err):
			c.findings.add(Warning, "the database has accounts of %q, but no such table; if you have renamed it to %q, undo that, because its records and holds stay with the old name", name, c.Table)
		case err != nil:
			return err
		case t.SQL() == c.sql.SQL() && c.isMember():
			c.refuseOtherOwner("")
		case t.SQL() == c.sql.SQL():
			c.findings.add(Refusal, "the records and holds of this table are stored under the name %q; write it so in the key table", name)
		}
	}
	return nil
}

func (c dataCheck) holds(ctx context.Context) error {
	var failure error
	reported := map[string]bool{}
	err := c.records().Holds(ctx, c.db, func(hold replicated.Posting, encoded json.RawMessage) {
		var p payload
		failure = cmp.Or(failure, json.Unmarshal(encoded, &p))
		_, isOwn := c.rowID(hold.Account)
		switch unknown := c.checkKnownColumns(p.Plan); {
		case reported[hold.Name], !isOwn:
		case !slices.Contains(c.servedBranches(), hold.Name):
			c.findings.add(Refusal, "transaction %q has an open hold of branch %q, which the file does not list, so it could not end; list that name under retired_branches", hold.Gid, hold.Name)
		case unknown != nil:
			c.findings.add(Refusal, "transaction %q has an open hold that this file could not end: %v. %s", hold.Gid, unknown, keepColumn)
		default:
			return
		}
		reported[hold.Name] = true
	})
	if err := errors.Join(err, failure); err != nil {
		return fmt.Errorf("read the open holds: %w", err)
	}
	return nil
}

func (c dataCheck) postings(ctx context.Context) error {
	served := c.servedBranches()
	if hasDroppedBranch := c.last != nil && !catalog.HasAll(served, c.last.Branches); !hasDroppedBranch && !c.isThorough {
		return nil
	}
	posted, err := c.records().PostedNames(ctx, c.db)
	if err != nil {
		return fmt.Errorf("read the names of the posted branches: %w", err)
	}
	for _, name := range posted {
		if !slices.Contains(served, name) {
			c.findings.add(Refusal, "branch %q has postings, which replication, repair and recovery may need again, but the file does not list it; list that name under retired_branches", name)
		}
	}
	return nil
}
