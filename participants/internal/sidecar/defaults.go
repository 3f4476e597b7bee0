package sidecar

import "fmt"

// This file gives a new row the defaults of its table. The opening stores their values, so all regions get the same.

// constantDefault returns the default as a state with that column. isKnown is false if the sidecar cannot tell its value.
func (f *field) constantDefault() (initial state, isKnown bool) {
	f.read(&initial, f.sql.Default)
	dependsOnZone := f.isMySQLTimestamp() && f.sql.Default.Valid
	return initial, !f.sql.HasVaryingDefault() && !f.isUnreadable(initial) && !dependsOnZone
}

// mayBeDefaulted excludes the columns that a request cannot give, and those that each region fills in itself.
func (f *field) mayBeDefaulted() bool {
	isLeftToDatabase := f.CopyOnly && f.sql.NotNull
	return f.sql.HasDefault && f.key != lockKey && !isLeftToDatabase
}

// addDefaults completes the state of a new account. given has the columns of its request.
func (l *layout) addDefaults(in *reader, s *state, given map[string]any) {
	for _, f := range l.fields {
		if _, isGiven := given[f.name]; isGiven || !f.mayBeDefaulted() {
			continue
		}
		switch initial, isKnown := f.constantDefault(); {
		case isKnown:
			s.copyColumn(f.column, initial)
			s.markAdopted(f.column)
		case !f.CopyOnly:
			in.fail(fmt.Errorf("row.%s: its default is not a constant that the sidecar can read, so the regions could differ; give it a value", f.name))
		}
	}
}

func (l *layout) warnOfDefaults() {
	var ignored []string
	for _, f := range l.fields {
		initial, isKnown := f.constantDefault()
		if isEmpty := isKnown && f.matches(initial, state{}); f.mayBeDefaulted() && !isEmpty && !f.CopyOnly {
			ignored = append(ignored, f.name)
		}
	}
	if len(ignored) > 0 && !l.UseDefaults {
		l.findings.add(Warning, "POST /accounts ignores the defaults of %q, and stores 0, an empty text or NULL for a column that is left out; set use_defaults: true", ignored)
	}
}
