package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file adopts the values of a column that is listed after its rows were opened.
//
// Until an account has the column's mark, the sidecar neither reads, writes nor uses that column. One global transaction adds the
// value and the mark. Its try excludes any other adoption, and is refused once the mark is there, so a value is added once.

const (
	adoptingKey = keyMark + "adopting"
	// valuesQuestion precedes an id in a Read that asks for a row's own values. No account has a control character.
	valuesQuestion    = "\tvalues "
	parallelAdoptions = 16

	errNotAdopted     = barrier.Cause("column_not_adopted")
	errAlreadyAdopted = barrier.Cause("already_adopted")
)

func (c *column) markKey() string { return keyMark + "adopted " + c.key }

func (c *column) isAdopted(s state) bool { return !c.Adopt || s.Columns[c.markKey()] > 0 }

func (s *state) markAdopted(c *column) {
	if c.Adopt {
		s.setInteger(c.markKey(), 1)
	}
}

// hasDefault reports whether a row has the value that it gets if nobody sets the column.
func (f *field) hasDefault(row state) bool {
	var initial state
	f.read(&initial, f.sql.Default)
	return f.matches(row, initial) && !f.isUnreadable(row)
}

// ownValues is one region's answer to valuesQuestion. IsSet has, by key, whether each column with adopt differs from its default.
type ownValues struct {
	Row   state           `json:"row"`
	IsSet map[string]bool `json:"is_set"`
}

// Answer implements projection.Rows.
func (t *table) Answer(ctx context.Context, names []string) (answers map[string]json.RawMessage, _ error) {
	var ids []string
	for _, name := range names {
		if id, isQuestion := strings.CutPrefix(name, valuesQuestion); isQuestion {
			ids = append(ids, id)
		}
	}
	l := t.layout.Load()
	rows, err := l.readRows(ctx, barrier.Reading(t.db), ids)
	if err != nil {
		return nil, err
	}
	for id, row := range rows {
		var own ownValues
		for _, f := range l.unadopted(state{}) {
			own.Row.copyColumn(f.column, row)
			put(&own.IsSet, f.key, !f.hasDefault(row))
		}
		encoded, err := json.Marshal(own)
		if err != nil {
			return nil, err
		}
		put(&answers, valuesQuestion+id, encoded)
	}
	return answers, nil
}

func (l *layout) unadopted(s state) []*field {
	return slices.DeleteFunc(slices.Clone(l.fields), func(f *field) bool { return f.isAdopted(s) })
}

// adoptionPlan takes no value from its payload, so a client cannot create one with it.
func (s *Sidecar) adoptionPlan(ctx context.Context, id string) (plan, error) {
	if s.Coordinator == nil {
		return plan{}, invalid("adopting a column requires --coordinator at every sidecar")
	}
	current, _, err := s.readOpen(ctx, id)
	if err != nil {
		return plan{}, outage{err}
	}
	answers, err := s.Coordinator.Read(ctx, &client.ReadRequest{Participant: s.Name, Accounts: []string{valuesQuestion + id}, EveryRegion: true})
	if err != nil {
		return plan{}, outage{fmt.Errorf("read row %q in every region: %w", id, err)}
	}
	byRegion := map[string]ownValues{}
	for _, answer := range answers {
		var own ownValues
		if answer.GetError() != "" || answer.GetFailedRegion() != "" {
			return plan{}, outage{fmt.Errorf("region %s cannot be compared now. %s", cmp.Or(answer.GetFailedRegion(), answer.GetRegion()), answer.GetError())}
		}
		if err := json.Unmarshal(answer.GetValue(), &own); err != nil && len(answer.GetValue()) > 0 {
			return plan{}, fmt.Errorf("decode row %q of region %s: %w", id, answer.GetRegion(), err)
		}
		byRegion[answer.GetRegion()] = own
	}
	return planAdoption(s.layout().unadopted(current), byRegion), nil
}

func planAdoption(unadopted []*field, byRegion map[string]ownValues) plan {
	p := plan{Try: map[string]int64{adoptingKey: 1}, Confirm: map[string]int64{adoptingKey: -1}}
	for _, f := range unadopted {
		row, err := f.agreedValue(byRegion)
		if err != nil {
			return plan{Refuse: err.Error()}
		}
		p.Confirm[f.markKey()] = 1
		if f.isCounter() {
			p.Confirm[f.key] = row.integer(f.key)
		} else {
			put(&p.Replace, f.key, replacement{To: f.text(row)})
		}
	}
	return p
}

// agreedValue returns the row whose value overwrites only defaults in the other regions.
func (f *field) agreedValue(byRegion map[string]ownValues) (state, error) {
	var chosen ownValues
	var chosenIn string
	for _, region := range slices.Sorted(maps.Keys(byRegion)) {
		own := byRegion[region]
		isSet, isListed := own.IsSet[f.key]
		switch {
		case !isListed:
			return state{}, fmt.Errorf("region %s lacks the row, or its file does not list %s with adopt", region, f.name)
		case f.isUnreadable(own.Row):
			return state{}, fmt.Errorf("in region %s, %w", region, f.requireReadable(own.Row))
		case chosenIn == "", isSet && !chosen.IsSet[f.key]:
			chosen = own
			chosenIn = region
		case isSet == chosen.IsSet[f.key] && !f.matches(own.Row, chosen.Row):
			return state{}, fmt.Errorf("%s differs between the regions %s and %s; make the values equal, or set one to the default", f.name, chosenIn, region)
		}
	}
	return chosen.Row, nil
}

// checkAdopted decides the part of a try that concerns columns with adopt.
func (c *Config) checkAdopted(s state, p plan) error {
	if p.isAdoption() && s.Columns[adoptingKey] != 0 {
		return fmt.Errorf("%w: another transaction is adopting a column of this account", errLocked)
	}
	for _, col := range c.columns {
		switch {
		case !col.Adopt:
		case p.Confirm[col.markKey()] != 0 && col.isAdopted(s):
			return fmt.Errorf("%w: %s", errAlreadyAdopted, col.name)
		case !p.isAdoption() && !col.isAdopted(s) && c.dependsOn(p, col):
			return col.notAdopted()
		}
	}
	return nil
}

func (c *column) notAdopted() error {
	return fmt.Errorf("%w: this row's %s is not adopted yet; call POST /adoption", errNotAdopted, c.name)
}

func (p plan) isAdoption() bool { return p.Try[adoptingKey] != 0 }

func (c *Config) dependsOn(p plan, col *column) bool {
	_, isReplaced := p.Replace[col.key]
	_, isRequired := p.Require[col.key]
	return isReplaced || isRequired || p.addsTo(col) || slices.ContainsFunc(c.limits, func(l limit) bool { return l.signs[col.key] != 0 && l.need(p) > 0 })
}

// adoptColumns returns the number of accounts that it has extended. It continues after a refused row, and stops at an outage.
func (s *Sidecar) adoptColumns(ctx context.Context) (extended int, _ error) {
	l := s.layout()
	if len(l.unadopted(state{})) == 0 {
		return 0, nil
	}
	var ids, refusals []string
	err := l.eachPage(ctx, s.table.db, func(_ *sql.Tx, page recordPage) error {
		for _, a := range page {
			if len(l.unadopted(a.Current)) > 0 {
				ids = append(ids, a.ID)
			}
		}
		return nil
	})
	if err != nil || len(ids) == 0 {
		return 0, err
	}
	if err := s.requireCoordinator("adopting a column"); err != nil {
		return 0, err
	}
	status := http.StatusServiceUnavailable // A repeat is enough, unless a plan has refused its row.
	for chunk := range slices.Chunk(ids, parallelAdoptions) {
		results := make([]client.State, len(chunk))
		var group errgroup.Group
		for i, id := range chunk {
			group.Go(func() (err error) {
				results[i], err = untilUncontended(ctx, func() (client.State, error) { return s.execute(ctx, adoptBranch, id, nil) })
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return extended, err
		}
		for i, tx := range results {
			if refusalOf(tx) == barrier.CauseRefused || refusalOf(tx) == string(errRejected) {
				status = http.StatusConflict
			}
			if tx.Committed() {
				extended++
			} else if refusalOf(tx) != barrier.CauseAccountClosed {
				refusals = append(refusals, fmt.Sprintf("row %q: %s", chunk[i], tx.GetReason()))
			}
		}
	}
	if len(refusals) > 0 {
		return extended, problem(status, "%d of %d rows have not adopted their new columns, and keep their values. Remove the causes, and repeat the request. %s",
			len(refusals), len(ids), strings.Join(refusals[:min(len(refusals), maxNamedRows)], "\n"))
	}
	return extended, nil
}
