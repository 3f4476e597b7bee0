package sidecar

import (
	"database/sql"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file converts between an account's id and its row's key.

const (
	maxAccountBytes = 128
	maxKeyColumns   = 8
	keySeparator    = ","
)

var (
	escapePart   = strings.NewReplacer("%", "%25", keySeparator, "%2C")
	unescapePart = strings.NewReplacer("%25", "%", "%2C", keySeparator)
)

// rowKey has the columns that identify a row.
type rowKey []*field

func newKeyField(d barrier.Dialect, c *catalog.Column, isTyped bool) *field {
	kind := descriptiveType(c)
	if !isTyped && c.Class != catalog.Integer && kind != uuidType { // Its ids keep the driver's spelling, as in older releases.
		kind = textType
	}
	f := newField(d, column{Type: kind}.named(c.Name), c)
	if c.Padded && d == barrier.PostgreSQL {
		f.selected += "::text" // The cast removes the padding.
	}
	return f
}

func (k rowKey) split(id string) []string {
	if len(k) == 1 {
		return []string{id}
	}
	parts := strings.Split(id, keySeparator)
	for i := range parts {
		parts[i] = unescapePart.Replace(parts[i])
	}
	return parts
}

// join returns the id of a stored key.
func (k rowKey) join(stored []sql.NullString) string {
	parts := make([]string, len(k))
	for i, f := range k {
		parts[i] = stored[i].String
		if f.sql.Class == catalog.Integer {
			continue
		}
		if value, isValid := f.canonical(parts[i]); isValid {
			parts[i] = f.plain(value)
		}
	}
	return joinParts(parts)
}

func joinParts(parts []string) string {
	if len(parts) == 1 {
		return parts[0]
	}
	return joinEach(parts, keySeparator, escapePart.Replace)
}

func joinEach[T any](all []T, separator string, spell func(T) string) string {
	spelled := make([]string, len(all))
	for i, one := range all {
		spelled[i] = spell(one)
	}
	return strings.Join(spelled, separator)
}

// check restricts ids to the one spelling that join returns. Any other would be a second account on the same row.
func (k rowKey) check(id string) error {
	if err := barrier.CheckID("account", id, maxAccountBytes); err != nil {
		return err
	}
	parts := k.split(id)
	if len(parts) != len(k) || joinParts(parts) != id {
		return invalid("account %.80q must be the values of %s, joined by commas; inside a value, write %%25 for %% and %%2C for a comma", id, strings.Join(k.names(), ", "))
	}
	for i, f := range k {
		if f.sql.Class == catalog.Integer {
			if n, err := strconv.ParseInt(parts[i], 10, 64); err != nil || strconv.FormatInt(n, 10) != parts[i] {
				return invalid("account %.80q must be an integer without leading zeros for %s, in a JSON string", id, f.name)
			}
		} else if value, isValid := f.canonical(parts[i]); !isValid {
			return invalid("account %.80q must be %s for %s", id, expected[f.Type], f.name)
		} else if f.plain(value) != parts[i] {
			return invalid("account %.80q must spell %s as %q", id, f.name, f.plain(value))
		}
		if err := f.fitError(parts[i]); err != nil {
			return invalid("account %.80q: %w", id, err)
		}
	}
	return nil
}

func (k rowKey) names() (all []string) {
	for _, f := range k {
		all = append(all, f.sql.Name)
	}
	return all
}

// arguments returns the values for equals. The id must have a part for each column.
func (k rowKey) arguments(id string) []any {
	args := make([]any, len(k))
	for i, part := range k.split(id) {
		args[i] = k[i].argument(part)
	}
	return args
}

func (f *field) equals() string { return f.quoted + " = " + f.placeholder }

func (k rowKey) equals() string { return joinEach(k, " AND ", (*field).equals) }

// among returns the condition that selects n rows.
func (k rowKey) among(n int) string {
	if len(k) == 1 {
		return k[0].quoted + " IN (" + k[0].placeholder + strings.Repeat(", "+k[0].placeholder, n-1) + ")"
	}
	return k.equals() + strings.Repeat(" OR "+k.equals(), n-1)
}

// follows returns the condition that selects the rows after a key. MySQL uses no index for a comparison of rows.
func (k rowKey) follows(key []any) (condition string, args []any) {
	if k[0].dialect != barrier.MySQL || len(k) == 1 {
		return "(" + quotedList(k) + ") > (" + placeholderList(k) + ")", key
	}
	rest, args := k[1:].follows(key[1:])
	return "(" + k[0].quoted + " > " + k[0].placeholder + " OR " + k[0].equals() + " AND " + rest + ")", append([]any{key[0], key[0]}, args...)
}

func (k rowKey) isPresent() string {
	return joinEach(k, " AND ", func(f *field) string { return f.quoted + " IS NOT NULL" })
}

func quotedList(all []*field) string {
	return joinEach(all, ", ", func(f *field) string { return f.quoted })
}

func selectedList(all []*field) string {
	return joinEach(all, ", ", func(f *field) string { return f.selected })
}

func placeholderList(all []*field) string {
	return joinEach(all, ", ", func(f *field) string { return f.placeholder })
}
