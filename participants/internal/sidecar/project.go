package sidecar

import (
	"fmt"
	"slices"
)

// This file says which row shows a state. All of its functions are pure.

// isOwned reports whether the sidecar compares and updates a column of an account's row.
func (c *column) isOwned(s state) bool { return !c.CopyOnly && c.isAdopted(s) }

// show returns the closest state that the table admits. They differ at a replica that has a debit before the credit that funded
// it, and after a failover has let an account pass its bound.
func (l *layout) show(s state) state {
	admitted := l.admitted
	for _, f := range l.fields {
		if !f.isAdopted(s) {
			admitted = slices.DeleteFunc(slices.Clone(admitted), func(q inequality) bool { return q.signs[f.key] != 0 })
		}
	}
	s.Columns = closest(s.Columns, admitted)
	return s
}

// matches reports whether a row has a column of a shown state. Any candidate stands for an unsettled value.
func (f *field) matches(row, shown state) bool {
	switch {
	case f.isUnreadable(row):
		return f.isUnreadable(shown)
	case f.isCounter():
		return row.integer(f.key) == shown.integer(f.key)
	case row.Texts[f.key] == shown.Texts[f.key]:
		return true
	}
	return f.isSame(f.text(row), f.text(shown)) || !f.isVerbatim && shown.Texts[f.key].Is(f.text(row))
}

// Complete implements projection.Table.
func (t *table) Complete(id string, row, recorded state) state {
	l := t.layout.Load()
	if l.isIDAccount(id) {
		return recorded
	}
	shown := l.show(recorded)
	for _, f := range l.fields {
		if f.isOwned(recorded) && !f.matches(row, shown) && !f.matches(row, recorded) {
			recorded.copyColumn(f.column, row)
		}
	}
	// A column that only a newer file lists is left out, so that Write fails only for the branches that change it.
	for key := l.unknownKeyOf(recorded); key != ""; key = l.unknownKeyOf(recorded) {
		delete(recorded.Columns, key)
		delete(recorded.Texts, key)
	}
	return recorded
}

func (s *state) copyColumn(c *column, from state) {
	s.setInteger(c.key, from.integer(c.key))
	s.setText(c.key, from.Texts[c.key])
	s.setText(c.unreadableKey(), from.Texts[c.unreadableKey()])
}

// Opening implements projection.Table.
func (t *table) Opening(_ string, row state) (state, error) {
	for _, f := range t.layout.Load().fields {
		if err := f.requireReadable(row); err != nil {
			return row, err
		}
		row.markAdopted(f.column)
	}
	return row, nil
}

func (f *field) requireReadable(row state) error {
	if !f.isUnreadable(row) {
		return nil
	}
	return fmt.Errorf("%s contains %.80s, which is not %s; correct the value, or the column's type or scale in the file", f.name, row.Texts[f.unreadableKey()], f.expectation())
}

// expectation completes "must be".
func (c *column) expectation() string {
	switch c.Type {
	case integerType:
		return "an integer"
	case decimalType:
		return fmt.Sprintf("an exact number with at most %d digits after the point, and within the column's range", c.scale())
	}
	return expected[c.Type]
}
