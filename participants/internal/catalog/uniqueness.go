package catalog

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file says which rows a unique index takes for equal.

// Uniqueness describes an index on plain or lower-case columns.
type Uniqueness struct {
	Columns []string
	// FoldsCase means that texts with different bytes can be equal. Among printable ASCII, they then differ only in case and
	// in trailing spaces.
	FoldsCase bool
	// Unless is the column of the condition "Unless IS NULL". It is empty if the index has another condition, or none.
	Unless string
}

var (
	exactCollation   = regexp.MustCompile(`(?i)^(|binary|rtrim|\w+_bin)$`)
	foldingCollation = regexp.MustCompile(`(?i)^(nocase|[a-z0-9]+_(general|general_mysql500|unicode|unicode_520|swedish|0900|uca1400)(_nopad)?(_a[is])?_c[is])$`)
)

// Uniqueness returns an error that names the feature which it cannot describe.
func (t *Table) Uniqueness(index *Index) (u Uniqueness, _ error) {
	all := tokenize(t.Dialect, index.definition)
	open := slices.Index(all, "(")
	if open < 0 {
		return u, errors.New("it is an exclusion constraint")
	}
	parts, rest := all[open+1:all.closing(open)], all[all.closing(open)+1:]
	collations := slices.Clone(index.collations)
	for len(parts) > 0 {
		end := parts.find(",")
		if end < 0 {
			end = len(parts)
		}
		c, isFolded := t.indexedColumn(parts[:end])
		if c == nil {
			return u, fmt.Errorf("its part %s is not a whole column, or lower() of one", strings.Join(parts[:end], " "))
		}
		if rest.find("nulls") >= 0 && !c.NotNull {
			return u, errors.New("it takes NULLs for equal")
		}
		u.Columns = append(u.Columns, c.Name)
		u.FoldsCase = u.FoldsCase || isFolded || strings.EqualFold(c.Type, "citext")
		collations = append(collations, c.Collation)
		parts = parts[min(end+1, len(parts)):]
	}
	for _, collation := range collations {
		isKnown := foldingCollation.MatchString(collation) && t.Dialect != barrier.PostgreSQL
		if !isKnown && !exactCollation.MatchString(collation) {
			return u, fmt.Errorf("it has the collation %s", collation)
		}
		u.FoldsCase = u.FoldsCase || isKnown
	}
	if where := rest.find("where"); where >= 0 {
		condition := rest[where+1:].bare()
		if isNullTest := len(condition) == 3 && condition.is(1, "is") && condition.is(2, "null"); isNullTest && t.Column(unquote(condition[0])) != nil {
			u.Unless = t.Column(unquote(condition[0])).Name
		}
	}
	return u, nil
}

// indexedColumn returns nil for any other part than a stored column, which may be in lower or upper case.
func (t *Table) indexedColumn(part tokens) (_ *Column, isFolded bool) {
	if option := part.find("collate", "asc", "desc", "text_pattern_ops", "varchar_pattern_ops"); option > 0 {
		part = part[:option]
	}
	part = part.bare()
	if isFolded = part.is(0, "lower", "upper") && part.is(1, "("); isFolded {
		part = part[1:].bare()
	}
	if len(part) != 1 {
		return nil, false
	}
	if c := t.Column(unquote(part[0])); c != nil && !c.Computed {
		return c, isFolded
	}
	return nil, false
}
