package sidecar

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file merges the rows of a written plan into one part for each account, and adds the parts that its links need.
// All of its functions are pure.

// rowEdit is what a plan does to one account.
type rowEdit struct {
	// layout is nil for an account that only counts links.
	layout *layout
	id     string
	plan   plan
	// inserted has the values of a new row, and set those that replace whatever the row has.
	inserted *state
	set      map[string]string
}

// rowEdits keeps its accounts in the order of their first mention.
type rowEdits struct {
	layouts   map[string]*layout
	all       []*rowEdit
	byAccount map[string]*rowEdit
	// refusal replaces all parts.
	refusal string
	version string
}

func (e *rowEdits) at(account string) *rowEdit {
	if e.byAccount[account] == nil {
		row := &rowEdit{plan: plan{Account: account}}
		put(&e.byAccount, account, row)
		e.all = append(e.all, row)
	}
	return e.byAccount[account]
}

func (e *rowEdits) row(l *layout, id string) *rowEdit {
	row := e.at(accountOf(l.Table, id))
	row.layout, row.id = l, id
	return row
}

// read takes a plan as the file or the application has written it.
func (e *rowEdits) read(written map[string]any) error {
	var in reader
	in.object("plan", written, "rows", "refuse", "version")
	e.refusal, e.version = in.text("refuse", written["refuse"]), in.text("version", written["version"])
	rows := as[[]any](&in, "rows", written["rows"], "a list")
	if err := errors.Join(in.err(), checkVersion(e.version)); err != nil || e.refusal != "" {
		return err
	}
	if len(rows) == 0 || len(rows) > maxRows {
		return fmt.Errorf("rows: a plan has 1 to %d rows", maxRows)
	}
	for _, row := range rows {
		object := as[map[string]any](&in, "row", row, "an object")
		if err := cmp.Or(in.err(), e.readRow(maps.Clone(object))); err != nil {
			return fmt.Errorf("row %s of %s: %w", describeValue(object["id"]), describeValue(object["table"]), err)
		}
		if e.refusal != "" {
			break
		}
	}
	return nil
}

func (e *rowEdits) readRow(written map[string]any) error {
	var in reader
	if e.refusal = in.text("refuse", written["refuse"]); e.refusal != "" {
		return nil
	}
	in.object("row", written, "table", "id", "insert", "set", "delete", "try", "confirm", "replace", "require", "refuse", "amount", "currency", "debit")
	l := e.layouts[in.text("table", written["table"])]
	if l == nil {
		return errors.New("table: the file lists no such table")
	}
	id, err := l.idOf(written["id"])
	if err != nil {
		return err
	}
	edit := rowEdit{set: byColumn(&in, "set", written["set"], l.replaceable, in.plannedValue)}
	if values, isInsert := written["insert"]; isInsert && !in.rejectNull("insert", values) {
		edit.inserted = new(l.opening(&in, values))
		l.rejectNulls(&in, values)
	}
	isDelete := as[bool](&in, "delete", written["delete"], "true or false")
	for _, own := range []string{"table", "id", "insert", "set", "delete"} {
		delete(written, own)
	}
	edit.plan, err = l.planOf(written)
	if err := errors.Join(in.err(), err); err != nil {
		return err
	}
	// Each mention must keep the bounds by itself. In a sum, a negative debit and a negative credit would pass as a reservation.
	alone := edit.plan
	alone.Try, alone.Confirm = maps.Clone(alone.Try), maps.Clone(alone.Confirm)
	if _, err := l.complete(alone, ""); err != nil {
		return err
	}
	if isDelete {
		put(&edit.plan.Confirm, deletedKey, 1)
	}
	return e.row(l, id).merge(edit)
}

// rejectNulls keeps an insert from storing 0 or an empty text for a null.
func (l *layout) rejectNulls(in *reader, values any) {
	given, _ := values.(map[string]any)
	for _, f := range l.fields {
		if value, isGiven := given[f.name]; isGiven && (f.isCounter() || f.isPlainText() && f.sql.NotNull) {
			in.rejectNull("row."+f.name, value)
		}
	}
}

// idOf takes a value, or a list with one for each column of the key.
func (l *layout) idOf(given any) (string, error) {
	values, isList := given.([]any)
	if !isList {
		values = []any{given}
	}
	if len(values) != len(l.key) {
		return "", fmt.Errorf("id: it must be a list with the values of %q", l.key.names())
	}
	parts := make([]sql.NullString, len(values))
	for i, value := range values {
		switch value := withNumbers(value).(type) {
		case string:
			parts[i].String = value
		case int64:
			parts[i].String = strconv.FormatInt(value, 10)
		default:
			return "", fmt.Errorf("id: %s must be a string or an integer", describeValue(value))
		}
	}
	id := l.key.join(parts)
	return id, l.checkID(id)
}

// checkID also requires that the row's account has a valid name.
func (l *layout) checkID(id string) error {
	if err := l.key.check(id); err != nil {
		return err
	}
	for i, part := range l.key.split(id) {
		f := l.key[i]
		exact, _ := parseTime(part)
		stored, _ := f.timeOf(part)
		if strings.HasSuffix(part, " ") || f.Type == timestampType && !stored.Equal(exact) {
			return invalid("id %.80q: the database could take it for another, because %s ends with a space or has too many digits", id, f.name)
		}
	}
	return barrier.CheckID("the table's name and the id", accountOf(l.Table, id), maxAccountBytes)
}

// merge adds another mention of the row.
func (r *rowEdit) merge(more rowEdit) error {
	p, q := &r.plan, more.plan
	if r.inserted != nil && more.inserted != nil || p.deletes() && q.deletes() {
		return fmt.Errorf("the plan inserts or deletes the row %q twice", r.id)
	}
	if p.Currency != "" && q.Currency != "" && p.Currency != q.Currency {
		return fmt.Errorf("the row %q has two currencies", r.id)
	}
	r.inserted = cmp.Or(r.inserted, more.inserted)
	p.Currency, p.Debit, p.Amount = cmp.Or(p.Currency, q.Currency), p.Debit || q.Debit, plus(p.Amount, q.Amount)
	err := errors.Join(addAll(&p.Try, q.Try), addAll(&p.Confirm, q.Confirm), putAll(&p.Replace, q.Replace), putAll(&p.Require, q.Require), putAll(&r.set, more.set))
	for key := range r.set {
		if _, isReplaced := p.Replace[key]; isReplaced {
			err = errors.Join(err, fmt.Errorf("%s has both set and replace", describeKey(key)))
		}
	}
	replaces := len(p.Replace)+len(r.set) > 0
	if r.inserted != nil && (replaces || len(p.Try)+len(p.Confirm)+len(p.Require) > 0) || p.deletes() && replaces {
		err = errors.Join(err, fmt.Errorf("the plan inserts or deletes the row %q, so it cannot also change it", r.id))
	}
	return err
}

func addAll(sums *map[string]int64, deltas map[string]int64) (err error) {
	for key, delta := range deltas {
		put(sums, key, (*sums)[key]+delta)
		err = errors.Join(err, checkInteger(describeKey(key), (*sums)[key]))
	}
	return err
}

func putAll[T comparable](all *map[string]T, more map[string]T) (err error) {
	for key, value := range more {
		if earlier, isPresent := (*all)[key]; isPresent && earlier != value {
			err = errors.Join(err, fmt.Errorf("%s gets two values", describeKey(key)))
		}
		put(all, key, value)
	}
	return err
}

// changedLinks returns the links that depend on a value which the plan replaces.
func (r *rowEdit) changedLinks() []link {
	isReplaced := func(name string) bool {
		key := r.layout.linked(name).key
		_, isSet := r.set[key]
		_, hasReplacement := r.plan.Replace[key]
		return isSet || hasReplacement
	}
	return slices.DeleteFunc(slices.Clone(r.layout.links), func(k link) bool { return !slices.ContainsFunc(k.inputs(), isReplaced) })
}

// unknown returns the accounts whose states complete needs.
func (e *rowEdits) unknown() (accounts []string) {
	for _, r := range e.all {
		if r.plan.deletes() || len(r.set) > 0 || len(r.changedLinks()) > 0 {
			accounts = append(accounts, r.plan.Account)
		}
	}
	return accounts
}

// complete takes the states of the unknown accounts. They may be outdated, so each try requires whatever was used of them.
func (e *rowEdits) complete(current map[string]state) error {
	rows := slices.Clone(e.all)
	for _, r := range rows {
		if err := r.completeOwn(current[r.plan.Account]); err != nil {
			return fmt.Errorf("row %q of %s: %w", r.id, r.layout.Table, err)
		}
	}
	for _, r := range rows {
		var err error
		switch before := current[r.plan.Account]; {
		case r.inserted != nil:
			err = e.relinkAll(r, state{}, *r.inserted)
		case r.plan.deletes():
			e.unlink(r, before)
		default:
			err = e.relinkChanged(r, before)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// completeOwn finishes the plan for the row's own columns.
func (r *rowEdit) completeOwn(before state) (err error) {
	for key, to := range r.set {
		from, _ := before.Texts[key].Text()
		put(&r.plan.Replace, key, replacement{from, to})
	}
	if r.plan, err = r.layout.complete(r.plan, r.plan.Account); err != nil || r.inserted == nil {
		return err
	}
	insertion := insertionOf(*r.inserted)
	r.plan.Try, r.plan.Confirm, r.plan.Replace = insertion.Try, insertion.Confirm, insertion.Replace
	return nil
}

// relinkAll gives a row all links that its values call for. It leaves the others alone.
func (e *rowEdits) relinkAll(r *rowEdit, before, values state) error {
	wanted, err := r.layout.linksOf(r.id, values)
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		if from, _ := before.Texts[key].Text(); from != wanted[key] {
			e.relink(r, key, from, wanted[key])
		}
	}
	return err
}

func (e *rowEdits) relinkChanged(r *rowEdit, before state) error {
	after := state{Texts: maps.Clone(before.Texts)}
	for key, change := range r.plan.Replace {
		after.setText(key, replicated.NewValue(change.To))
	}
	for _, k := range r.changedLinks() {
		to, err := r.layout.linkValue(k, r.id, after)
		if err != nil {
			return err
		}
		r.requireInputs(k, before)
		from, _ := before.Texts[k.key].Text()
		e.relink(r, k.key, from, to)
	}
	return nil
}

// requireInputs requires the columns of a link that the plan does not replace.
func (r *rowEdit) requireInputs(k link, before state) {
	for _, name := range k.inputs() {
		if col := r.layout.byName[name]; col != nil {
			r.require(col.key, before)
		}
	}
}

// require makes the try check a value that was read. If the plan expects another, one of the two refuses the try.
func (r *rowEdit) require(key string, before state) {
	_, isReplaced := r.plan.Replace[key]
	value, _ := before.Texts[key].Text()
	if expected, isRequired := r.plan.Require[key]; isRequired && expected != value {
		r.plan.Refuse = describeKey(key) + " differs from what the plan requires"
	} else if !isReplaced {
		put(&r.plan.Require, key, value)
	}
}

func (e *rowEdits) relink(r *rowEdit, key, from, to string) {
	put(&r.plan.Replace, key, replacement{from, to})
	if from != to {
		e.release(key, from)
		e.count(key, to)
	}
}

// unlink releases every link, including those of constraints that the file no longer has.
func (e *rowEdits) unlink(r *rowEdit, before state) {
	keys := slices.Collect(maps.Keys(before.Texts))
	for _, k := range r.layout.links {
		keys = append(keys, k.key)
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		if value, _ := before.Texts[key].Text(); isLink(key) {
			put(&r.plan.Require, key, value)
			e.release(key, value)
		}
	}
}

func (e *rowEdits) count(key, value string) {
	if value != "" {
		account, counter := targetOf(key, value)
		target := &e.at(account).plan
		put(&target.Try, counter, target.Try[counter]+1)
	}
}

func (e *rowEdits) release(key, value string) {
	if value != "" {
		account, counter := targetOf(key, value)
		target := &e.at(account).plan
		put(&target.Confirm, counter, target.Confirm[counter]-1)
	}
}

// parts returns the answer for a coordinator.
func (e *rowEdits) parts(fileVersion string) (json.RawMessage, error) {
	rows := e.all
	if e.refusal != "" {
		rows = []*rowEdit{{plan: plan{Account: schemaAccount, Refuse: e.refusal}}}
		if err := checkText("refuse", e.refusal, maxTextBytes); err != nil {
			return nil, invalid("%w", err)
		}
	}
	all := make([]plan, len(rows))
	for i, r := range rows {
		all[i] = r.plan.withoutErasedValues()
		all[i].Part, all[i].version = i+1, e.version
	}
	whole, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	all[0].Whole = digest(string(whole))[:16]
	parts := make([]plans.Part, len(all))
	for i, p := range all {
		encoded, err := p.stamped(fileVersion)
		if err != nil {
			return nil, err
		}
		parts[i] = plans.Part{Account: p.Account, Plan: encoded}
	}
	return plans.Join(parts)
}
