package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file adopts the existing rows of a file with tables. Ordinary transactions insert them, so each is adopted once.
// The same pass gives adopted rows the links of a constraint that is new in the file.

const (
	adoptionPage = 500
	// maxAdoptionBytes leaves room below the limit of a global transaction. partOverhead is what a part's branch adds to its plan.
	maxAdoptionBytes = 40 << 10
	partOverhead     = 100
	adoptionsAtOnce  = 8
)

// rowAdoption is safe for concurrent use.
type rowAdoption struct {
	sidecar *Sidecar
	tables  *tableSet
	// isComplete means that every table has its mark; see adoptionmarks.go.
	isComplete atomic.Bool
	checking   singleflight.Group
}

// adoptionPayload has no values, so a client cannot create any with it.
type adoptionPayload struct {
	Table string   `json:"table,omitempty"`
	IDs   []string `json:"ids,omitempty"`
	// Digest is digestOfRows of those rows in the region that adopts them. A coordinator may ask another region for the plan,
	// and that region's table may have an outdated copy with other amounts.
	Digest string `json:"digest,omitempty"`
	// Marks has the shapes of the tables that are completely adopted.
	// An empty shape removes a mark.
	Marks map[string]string `json:"marks,omitempty"`
}

// unadoptedRow has a row's values, and its account as this region has it.
type unadoptedRow struct {
	id             string
	values, record state
}

// digestOfRows covers the ids of some rows, and the values that their adoption takes from the table.
func digestOfRows(rows []unadoptedRow) (string, error) {
	byID := map[string]*plan{}
	for _, row := range rows {
		byID[row.id] = nil
		if !row.record.exists() {
			byID[row.id] = new(insertionOf(row.values))
		}
	}
	encoded, err := json.Marshal(byID)
	if err != nil {
		return "", fmt.Errorf("encode the rows to adopt: %w", err)
	}
	return digest(string(encoded)), nil
}

// pending returns those of some rows that have no account, or whose links differ from the file's constraints.
func (a *rowAdoption) pending(ctx context.Context, l *layout, ids []string) (found []unadoptedRow, _ error) {
	var accounts, valid []string
	for _, id := range ids {
		if l.checkID(id) != nil {
			found = append(found, unadoptedRow{id: id})
		} else {
			accounts, valid = append(accounts, accountOf(l.Table, id)), append(valid, id)
		}
	}
	if len(valid) == 0 {
		return found, nil
	}
	rows, err := l.readRows(ctx, barrier.Reading(a.tables.db), valid)
	if err != nil {
		return nil, err
	}
	records, err := a.sidecar.accounts.ReadAll(ctx, accounts)
	if err != nil {
		return nil, err
	}
	for i, id := range valid {
		record := records[accounts[i]]
		if record.Err != nil {
			return nil, record.Err
		}
		if values, exists := rows[id]; exists && !l.isAdopted(id, record.State) {
			found = append(found, unadoptedRow{id, values, record.State})
		}
	}
	return found, nil
}

func (l *layout) isAdopted(id string, record state) bool {
	if !record.exists() {
		return record.isDeleted()
	}
	wanted, err := l.linksOf(id, record)
	for key, value := range wanted {
		if stored, _ := record.Texts[key].Text(); stored != value {
			return false
		}
	}
	return err == nil
}

// adopt adds a row to a plan.
func (e *rowEdits) adopt(l *layout, row unadoptedRow) error {
	if err := l.checkID(row.id); err != nil {
		return err
	}
	r := e.row(l, row.id)
	if row.record.exists() {
		for _, k := range l.links {
			r.requireInputs(k, row.record)
		}
		return e.relinkAll(r, row.record, row.record)
	}
	for _, f := range l.fields {
		if err := f.requireReadable(row.values); err != nil {
			return err
		}
	}
	insertion := insertionOf(row.values)
	r.plan.Replace = insertion.Replace
	for key, n := range insertion.Confirm {
		put(&r.plan.Confirm, key, n)
	}
	put(&r.plan.Try, insertingKey, 1)
	return e.relinkAll(r, state{}, row.values)
}

// plan serves adoptBranch.
func (a *rowAdoption) plan(ctx context.Context, edits *rowEdits, encoded []byte) error {
	var request adoptionPayload
	if err := json.Unmarshal(encoded, &request); err != nil {
		return invalid("payload: %w", err)
	}
	if len(request.Marks) > 0 {
		return a.planMarks(ctx, edits, request.Marks)
	}
	l := edits.layouts[request.Table]
	if l == nil || len(request.IDs) > maxRows {
		return invalid("payload: name a table of the file, and at most %d ids", maxRows)
	}
	rows, err := a.pending(ctx, l, slices.Compact(slices.Sorted(slices.Values(request.IDs))))
	if err != nil {
		return outage{err}
	}
	found, err := digestOfRows(rows)
	if err != nil {
		return err
	}
	if len(rows) == 0 || found != request.Digest {
		edits.refusal = "the rows have changed, or the plan was made in a region that has other rows; repeat the request"
		return nil
	}
	for _, row := range rows {
		if err := edits.adopt(l, row); err != nil {
			return invalid("row %q of %s: %w", row.id, l.Table, err)
		}
	}
	edits.refusal, err = a.missingParent(ctx, edits)
	return err
}

// missingParent returns the plan's refusal, or "". A parent may be adopted later, but it must be in this region's table.
func (a *rowAdoption) missingParent(ctx context.Context, edits *rowEdits) (string, error) {
	wanted := map[string][]string{}
	for _, r := range edits.all {
		gainsChild := false
		for key := range r.plan.Try {
			gainsChild = gainsChild || strings.HasPrefix(key, referenceMark)
		}
		if table, id := rowOf(r.plan.Account); gainsChild {
			wanted[table] = append(wanted[table], id)
		}
	}
	for table, ids := range wanted {
		rows, err := edits.layouts[table].readRows(ctx, barrier.Reading(a.tables.db), ids)
		if err != nil {
			return "", outage{err}
		}
		for _, id := range ids {
			if _, exists := rows[id]; !exists {
				return fmt.Sprintf("a row refers to %q, which %s does not have", id, table), nil
			}
		}
	}
	return "", nil
}

// adoptionRun is one POST /adoption.
type adoptionRun struct {
	*rowAdoption
	mu       sync.Mutex
	report   adoptionReport
	failures []string
	// mustChange means that a repeat would fail too.
	mustChange bool
}

// serve continues where an interrupted request has stopped.
func (a *rowAdoption) serve(r *http.Request) (any, error) {
	ctx, run := r.Context(), adoptionRun{rowAdoption: a, report: adoptionReport{LeftBehind: []string{}}}
	if err := a.sidecar.refresh(ctx); err != nil {
		return nil, err
	}
	if err := a.removeOtherMarks(ctx); err != nil {
		return nil, problem(http.StatusServiceUnavailable, "the adoption cannot begin: %v", err)
	}
	for _, t := range a.tables.all {
		l := t.layout.Load()
		if l.rowSecurityError != nil {
			return nil, problem(http.StatusConflict, "the adoption has stopped: %v", l.rowSecurityError)
		}
		for _, name := range l.leftBehind() {
			run.report.LeftBehind = append(run.report.LeftBehind, l.Table+"."+name)
		}
		run.report.Warnings = append(run.report.Warnings, l.findings.AtLeast(Warning)...)
		if err := run.adoptTable(ctx, t); err != nil {
			return nil, err
		}
	}
	if len(run.failures) > 0 {
		status := map[bool]int{true: http.StatusConflict, false: http.StatusServiceUnavailable}[run.mustChange]
		return nil, problem(status, "%d of %d rows are not adopted. Remove the causes, and repeat the request. %s",
			run.report.Undelivered, run.report.Rows, strings.Join(run.failures, "\n"))
	}
	if err := a.finish(ctx, true); err != nil {
		return nil, problem(http.StatusServiceUnavailable, "the adoption is not complete: %v", err)
	}
	run.report.Complete = true
	return &run.report, nil
}

func (r *adoptionRun) adoptTable(ctx context.Context, t *table) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(adoptionsAtOnce)
	l := t.layout.Load()
	for after := (*string)(nil); ; {
		ids, err := t.List(ctx, barrier.Reading(t.db), after, adoptionPage)
		var rows []unadoptedRow
		if err == nil {
			rows, err = r.pending(ctx, l, ids)
		}
		if err != nil || len(ids) == 0 {
			return errors.Join(group.Wait(), err)
		}
		r.report.Rows += len(ids)
		for _, batch := range r.batches(l, rows) {
			group.Go(func() error { return r.commit(ctx, l, batch) })
		}
		after = &ids[len(ids)-1]
	}
}

// adoptionBytes returns what a row adds to a transaction of a participant, or says why the row cannot be adopted.
func (l *layout) adoptionBytes(row unadoptedRow, participant string) (int, error) {
	edits := new(rowEdits)
	if err := edits.adopt(l, row); err != nil {
		return 0, err
	}
	encoded, err := edits.parts(l.file.Version)
	if err != nil {
		return 0, err
	}
	size := len(encoded) + len(row.id) + len(edits.all)*(partOverhead+3*len(participant))
	if size > maxAdoptionBytes {
		return 0, fmt.Errorf("it needs %d bytes, and a row may have %d; shorten its values, or leave its largest column out of the file", size, maxAdoptionBytes)
	}
	return size, nil
}

// batches groups rows so that each group fits a transaction.
func (r *adoptionRun) batches(l *layout, rows []unadoptedRow) (all [][]unadoptedRow) {
	size := maxAdoptionBytes
	for _, row := range rows {
		own, err := l.adoptionBytes(row, r.sidecar.Name)
		if err != nil {
			r.fail(1, true, fmt.Sprintf("row %.80q of %s: %v", row.id, l.Table, err))
			continue
		}
		if size += own; size > maxAdoptionBytes {
			all, size = append(all, nil), own
		}
		all[len(all)-1] = append(all[len(all)-1], row)
	}
	return all
}

// commit halves a batch that is refused, until the refusal names one row.
func (r *adoptionRun) commit(ctx context.Context, l *layout, rows []unadoptedRow) error {
	ids := make([]string, len(rows))
	for i, row := range rows {
		ids[i] = row.id
	}
	read, err := digestOfRows(rows)
	if err != nil {
		return err
	}
	tx, err := r.sidecar.executeRows(ctx, adoptBranch, adoptionPayload{Table: l.Table, IDs: ids, Digest: read})
	if errors.Is(err, barrier.ErrInvalid) {
		r.fail(len(ids), true, fmt.Sprintf("%d rows of %s from %.80q: %v", len(ids), l.Table, ids[0], err))
		return nil
	}
	if err != nil {
		return err
	}
	refusal := refusalOf(tx)
	mustChange := refusal != "" && refusal != string(errRowExists) && !isContended(tx)
	switch {
	case tx.Committed():
		r.mu.Lock()
		defer r.mu.Unlock()
		r.report.Adopted += len(ids)
	case mustChange && len(ids) > 1 && !r.hasEnoughFailures():
		return errors.Join(r.commit(ctx, l, rows[:len(rows)/2]), r.commit(ctx, l, rows[len(rows)/2:]))
	default:
		r.fail(len(ids), mustChange, fmt.Sprintf("%d rows of %s from %.80q: %s", len(ids), l.Table, ids[0], tx.GetReason()))
	}
	return nil
}

func (r *adoptionRun) hasEnoughFailures() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) == maxNamedRows
}

func (r *adoptionRun) fail(rows int, mustChange bool, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Undelivered += rows
	r.mustChange = r.mustChange || mustChange
	if len(r.failures) < maxNamedRows {
		r.failures = append(r.failures, text)
	}
}
