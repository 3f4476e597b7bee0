package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file turns unique values and references into counters, which hold across regions. All of its functions are pure.
//
// A row's state has a link for each constraint: the digest of the values that it claims, or its parent's account. The link's target
// counts the rows that point to it. A plan that changes a link requires its old value, adds to the new target in its try, and
// subtracts from the old one in its confirm. A count is therefore never below the number of committed rows with that link.

const (
	uniqueMark    = keyMark + "unique "
	referenceMark = keyMark + "reference "
	// claimDigits of a digest choose its account. An account has many digests, so its name does not identify an erased value.
	claimDigits = 5
	// maxUniqueBytes fits an entry of PostgreSQL's indexes.
	maxUniqueBytes = 2000
)

// uniqueSpec is an entry of a table's key unique.
type uniqueSpec struct {
	Columns    names `yaml:"columns"`
	IgnoreCase bool  `yaml:"ignore_case,omitempty"`
	// Unless names a column that exempts the rows in which it is not NULL.
	Unless string `yaml:"unless,omitempty"`
}

// UnmarshalYAML also takes one column or a list.
func (u *uniqueSpec) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind != yaml.MappingNode {
		return node.Decode(&u.Columns)
	}
	for i := 0; i < len(node.Content); i += 2 {
		if key := node.Content[i]; !slices.Contains([]string{"columns", "ignore_case", "unless"}, key.Value) {
			return fmt.Errorf("line %d: unique has no key %.80q; the keys are columns, ignore_case and unless", key.Line, key.Value)
		}
	}
	type plain uniqueSpec
	return node.Decode((*plain)(u))
}

// link is a unique constraint, or a reference if it has a parent.
type link struct {
	uniqueSpec
	parent *Config
	// key names the link in its row's state, and the count in a parent's.
	key string
}

// inputs returns the columns on which the link depends.
func (k link) inputs() []string {
	if k.Unless == "" {
		return k.Columns
	}
	return append(slices.Clip(k.Columns), k.Unless)
}

func isLink(key string) bool {
	return strings.HasPrefix(key, uniqueMark) || strings.HasPrefix(key, referenceMark)
}

// targetOf returns the account and the counter that a link's value points to.
func targetOf(key, value string) (account, counter string) {
	if strings.HasPrefix(key, referenceMark) {
		return value, key
	}
	return accountOf(ownTable+"unique", value[:claimDigits]), key + " " + value
}

func (c *Config) compileLinks(spec tableSpec) (err error) {
	for _, u := range spec.Unique {
		k := link{uniqueSpec: u, key: uniqueMark + c.Table + "." + strings.Join(u.Columns, ",")}
		if len(u.Columns) == 0 || slices.ContainsFunc(c.links, func(other link) bool { return other.key == k.key }) {
			err = errors.Join(err, errors.New("unique: each entry needs columns, and other ones than the rest"))
		}
		if col := c.byName[u.Unless]; col != nil && col.isPlainText() && !col.Nullable {
			err = errors.Join(err, fmt.Errorf("unique.unless: %s is never NULL; give it nullable: true", col.name))
		}
		for _, name := range k.inputs() {
			err = errors.Join(err, c.checkLinked("unique", name))
		}
		c.links = append(c.links, k)
	}
	for _, name := range slices.Sorted(maps.Keys(spec.References)) {
		parent := c.file.member(spec.References[name])
		if parent == nil || len(parent.ID) != 1 {
			err = errors.Join(err, fmt.Errorf("references.%.80s: %.80q must be a table of the file whose id is one column", name, spec.References[name]))
		}
		err = errors.Join(err, c.checkLinked("references", name))
		c.links = append(c.links, link{uniqueSpec: uniqueSpec{Columns: names{name}}, parent: parent, key: referenceMark + c.Table + "." + name})
	}
	return err
}

func (c *Config) checkLinked(section, name string) error {
	switch col := c.byName[name]; {
	case slices.Contains(c.ID, name):
	case col == nil || col.CopyOnly || !col.isStored():
		return fmt.Errorf("%s.%.80s: the file lists no such stored column without copy_only", section, name)
	case col.isCounter():
		return fmt.Errorf("%s.%s: it is a counter; list it with type: number", section, name)
	case col.Type == jsonType || col.Type == rawType:
		return fmt.Errorf("%s.%s: values of type %s cannot be compared", section, name, col.Type)
	}
	return nil
}

// shape changes whenever the links of a table's rows must be made again.
func (c *Config) shape() string {
	lines := []string{c.Table}
	for _, k := range c.links {
		line := fmt.Sprintf("%q %t %q", k.key, k.IgnoreCase, k.Unless)
		if k.parent != nil {
			line += k.parent.Table
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return digest(strings.Join(lines, "\n"))[:16]
}

// linked returns the field with a name in the file, which may be a part of the key.
func (l *layout) linked(name string) *field {
	if i := slices.Index(l.ID, name); i >= 0 {
		return l.key[i]
	}
	return l.fieldOf[l.byName[name].key]
}

// linkedText returns a row's value for a name in the file.
func (l *layout) linkedText(name, id string, row state) (text string, isNull bool) {
	if i := slices.Index(l.ID, name); i >= 0 {
		return l.key.split(id)[i], false
	}
	f := l.linked(name)
	value, _ := row.Texts[f.key].Text()
	return f.plain(value), f.argument(value) == nil
}

// linkValue returns "" if the constraint does not apply to the row.
func (l *layout) linkValue(k link, id string, row state) (string, error) {
	if k.Unless != "" {
		if _, isNull := l.linkedText(k.Unless, id, row); !isNull {
			return "", nil
		}
	}
	var compared []string
	for _, name := range k.Columns {
		text, isNull := l.linkedText(name, id, row)
		switch {
		case isNull:
			return "", nil
		case k.parent != nil:
			account := accountOf(k.parent.Table, text)
			if text == "" || barrier.CheckID("account", account, maxAccountBytes) != nil {
				return "", fmt.Errorf("%s.%s: %.80q cannot be an id of %s", l.Table, name, text, k.parent.Table)
			}
			return account, nil
		case k.IgnoreCase && strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }):
			return "", fmt.Errorf("%s.%s: it is unique with ignore_case, so it must be printable ASCII. For other texts, store them in lower case, and use a plain unique index with a binary collation", l.Table, name)
		}
		compared = append(compared, k.comparable(l.linked(name), text))
	}
	if len(strings.Join(compared, "")) > maxUniqueBytes {
		return "", fmt.Errorf("%s.%s: a unique value has at most %d bytes", l.Table, strings.Join(k.Columns, ","), maxUniqueBytes)
	}
	return digest(fmt.Sprintf("%q %q", k.key, compared)), nil
}

// comparable gives one spelling to all values that any listed database could take for equal.
func (k link) comparable(f *field, text string) string {
	if t, isTime := parseTime(text); isTime && f.Type == timestampType {
		return t.Format(time.RFC3339)
	}
	if k.IgnoreCase {
		text = strings.ToLower(text)
	}
	return strings.TrimRight(text, " ")
}

// linksOf returns a row's links by their keys. It includes, as empty, those that the row stores but the file no longer has.
func (l *layout) linksOf(id string, row state) (map[string]string, error) {
	all := map[string]string{}
	for key := range row.Texts {
		if isLink(key) {
			all[key] = ""
		}
	}
	for _, k := range l.links {
		value, err := l.linkValue(k, id, row)
		if err != nil {
			return nil, err
		}
		all[k.key] = value
	}
	return all, nil
}
