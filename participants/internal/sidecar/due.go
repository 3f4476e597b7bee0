package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file runs a branch for each row whose time has come, such as a hold that has expired.
//
// The clock only chooses when. The branch's try subtracts from a counter with a minimum, so two runs cannot both take the same
// amount. It requires the values that were read, so it cannot end a hold that was extended meanwhile. Each run has a new gid, and a
// row stays due while anything is left, so an aborted run or an aborted capture strands nothing.

const (
	// dueField has the account in the payload of such a run.
	dueField     = "lockstep_due"
	duePage      = 200
	dueAtOnce    = 8
	duePause     = time.Second
	failurePause = time.Minute
)

// dueRule is a table's key due.
type dueRule struct {
	At     string `yaml:"at"`
	While  string `yaml:"while"`
	Branch string `yaml:"branch"`
}

func (c *Config) checkDue() (err error) {
	if c.due == nil {
		return nil
	}
	if at := c.byName[c.due.At]; at == nil || at.Type != timestampType || at.CopyOnly || !at.isStored() {
		err = fmt.Errorf("due.at: %.80q must be a stored column of type timestamp, without copy_only", c.due.At)
	}
	if left := c.byName[c.due.While]; left == nil || left.Min == nil || left.Min.text != "0" || !left.isStored() {
		err = errors.Join(err, fmt.Errorf("due.while: %.80q must be a stored counter with min: 0, so that two regions cannot both take its amount", c.due.While))
	}
	if _, isListed := c.Branches[c.due.Branch]; !isListed {
		err = errors.Join(err, fmt.Errorf("due.branch: the file lists no branch %.80q", c.due.Branch))
	}
	return err
}

func (c *Config) isDue(row state, now time.Time) bool {
	text, _ := row.Texts[c.byName[c.due.At].key].Text()
	at, isSet := parseTime(text)
	return row.exists() && row.Columns[c.byName[c.due.While].key] > 0 && isSet && !at.After(now)
}

// asPayload returns a row's id and columns by their names.
func (l *layout) asPayload(id string, row state) ([]byte, error) {
	values := map[string]any{}
	for i, part := range l.key.split(id) {
		values[l.ID[i]] = part
		if l.key[i].Type == numberType {
			values[l.ID[i]] = json.Number(part)
		}
	}
	for _, col := range l.columns {
		values[col.name] = col.answer(row)
	}
	return json.Marshal(values)
}

// planDue takes no value from the request, so any client may send it.
func (p rowPlanner) planDue(ctx context.Context, edits *rowEdits, name, account string) error {
	table, id := rowOf(account)
	l := edits.layouts[table]
	if l == nil || l.due == nil || l.due.Branch != name || l.checkID(id) != nil {
		return invalid("payload: %s must name a row whose table runs this branch when it is due", dueField)
	}
	current, err := p.sidecar.readAllAtHome(ctx, []string{account})
	if err != nil {
		return outage{err}
	}
	row := current[account]
	if !l.isDue(row, time.Now()) {
		edits.refusal = "the row is not due"
		return nil
	}
	request := branch.PlanRequest{Name: name}
	if request.Payload, err = l.asPayload(id, row); err != nil {
		return err
	}
	object, err := decodeObject(request.Payload)
	if err != nil {
		return err
	}
	if err := p.write(ctx, edits, request, object); err != nil || edits.refusal != "" {
		return err
	}
	own := edits.row(l, id)
	if own.plan.Try[l.byName[l.due.While].key] >= 0 {
		return invalid("branch %s must subtract from %s.%s in its try, or it would run for ever", name, table, l.due.While)
	}
	if err := p.complete(ctx, edits, name); err != nil {
		return err
	}
	own.requireAsRead(row)
	return nil
}

// requireAsRead makes the try fail if a replaceable value has changed since a read.
func (r *rowEdit) requireAsRead(row state) {
	for _, col := range r.layout.columns {
		value, _ := row.Texts[col.key].Text()
		if change, isReplaced := r.plan.Replace[col.key]; isReplaced && change.From != value {
			r.plan.Refuse = col.name + " has changed since the row was read"
		} else if col.Replaceable {
			r.require(col.key, row)
		}
	}
	// A replacement that changes nothing takes the row's lock, so no extension commits between this try and its confirm.
	at := r.layout.byName[r.layout.due.At]
	if _, isReplaced := r.plan.Replace[at.key]; at.Replaceable && !isReplaced && !r.plan.deletes() {
		value, _ := row.Texts[at.key].Text()
		put(&r.plan.Replace, at.key, replacement{value, value})
	}
}

// dueSweep runs in each sidecar process, for the rows whose home is its region.
type dueSweep struct {
	sidecar *Sidecar
	table   *table
	// failed has the time of each account's last failed run.
	failed map[string]time.Time
}

func newDueSweep(s *Sidecar, t *table) *dueSweep {
	return &dueSweep{sidecar: s, table: t, failed: map[string]time.Time{}}
}

// run rests longer after a long search, which leaves the database to payments.
func (d *dueSweep) run(ctx context.Context) {
	const restFactor = 10
	for pause := duePause; delay.Wait(ctx, pause); {
		maps.DeleteFunc(d.failed, func(_ string, at time.Time) bool { return time.Since(at) > failurePause })
		searched, err := d.pass(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, barrier.ErrUntrusted) { // Status reports an untrusted database.
			d.sidecar.Log.Warn("due rows were not run; retrying", "table", d.table.config.Table, "err", err)
		}
		pause = max(duePause, restFactor*searched)
	}
}

func (d *dueSweep) pass(ctx context.Context) (searched time.Duration, _ error) {
	l, now := d.table.layout.Load(), time.Now()
	at, left := l.linked(l.due.At), l.linked(l.due.While)
	condition := " AND " + at.quoted + " <= " + at.placeholder + " AND " + left.quoted + " > 0"
	for after := (*string)(nil); ; {
		began := time.Now()
		ids, err := l.listWhere(ctx, barrier.Reading(d.table.db), condition, []any{at.argument(now.UTC().Format(time.RFC3339Nano))}, after, duePage)
		searched += time.Since(began)
		if err != nil || len(ids) == 0 {
			return searched, err
		}
		if err := d.runPage(ctx, l, ids, now); err != nil {
			return searched, err
		}
		after = &ids[len(ids)-1]
	}
}

func (d *dueSweep) runPage(ctx context.Context, l *layout, ids []string, now time.Time) error {
	accounts := make([]string, len(ids))
	for i, id := range ids {
		accounts[i] = accountOf(l.Table, id)
	}
	records, err := d.sidecar.accounts.ReadAll(ctx, accounts)
	if err != nil {
		return err
	}
	accounts = slices.DeleteFunc(accounts, func(account string) bool {
		_, hasFailed := d.failed[account]
		return hasFailed || !records[account].Home || !l.isDue(records[account].State, now)
	})
	failures := make([]error, len(accounts))
	var group errgroup.Group
	group.SetLimit(dueAtOnce)
	for i, account := range accounts {
		group.Go(func() (err error) {
			failures[i], err = d.runRow(ctx, l.due.Branch, account)
			return err
		})
	}
	err = group.Wait()
	for i, failure := range failures {
		if failure != nil {
			d.failed[accounts[i]] = time.Now()
			d.sidecar.metrics.dueFailures.WithLabelValues(l.Table).Inc()
			d.sidecar.Log.Warn("the branch of a due row was refused; retrying in a minute", "account", accounts[i], "branch", l.due.Branch, "err", failure)
		}
	}
	return err
}

// runRow returns a failure if a repeat would probably be refused too. Losing a race for the row's amount is none.
func (d *dueSweep) runRow(ctx context.Context, name, account string) (failure, _ error) {
	tx, err := d.sidecar.executeRows(ctx, name, map[string]string{dueField: account})
	if errors.Is(err, barrier.ErrInvalid) {
		return err, nil
	}
	if err != nil || refusalOf(tx) == "" || isContended(tx) {
		return nil, err
	}
	current, err := d.sidecar.readAllAtHome(ctx, []string{account})
	if err != nil || !d.table.config.isDue(current[account], time.Now()) {
		return nil, err
	}
	return errors.New(tx.GetReason()), nil
}
