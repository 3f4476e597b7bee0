package proc

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"
)

// AccountTable names the table and columns of a participant built on participants/replicated.
// The drift sweep reads and alters them by SQL.
type AccountTable struct {
	// Table may be qualified. ID has the key's columns, separated by commas.
	Table string `yaml:"table" json:"table"`
	ID    string `yaml:"id" json:"id"`
	// Available is the amount that can be spent. Held is the amount reserved by open debits, or "" if no column has it.
	Available string `yaml:"available" json:"available"`
	Held      string `yaml:"held" json:"held"`
}

// UnmarshalYAML also accepts a list of columns as id.
func (t *AccountTable) UnmarshalYAML(decode func(any) error) error {
	var keys struct {
		Table, Available, Held string
		ID                     yaml.Node
	}
	if err := decode(&keys); err != nil {
		return err
	}
	*t = AccountTable{Table: keys.Table, Available: keys.Available, Held: keys.Held}
	if cmp.Or(keys.ID.Alias, &keys.ID).Kind != yaml.SequenceNode {
		return keys.ID.Decode(&t.ID)
	}
	var columns []string
	err := keys.ID.Decode(&columns)
	t.ID = strings.Join(columns, ",")
	return err
}

var identifier = regexp.MustCompile(`^[\pL_][\pL0-9_$-]*$`)

func (p *Participant) validReplicated() (err error) {
	t := p.Replicated
	if t == nil {
		return nil
	}
	check := func(key string, names ...string) {
		for _, name := range names {
			if !identifier.MatchString(name) {
				err = errors.Join(err, fmt.Errorf("participant.replicated.%s: %q is not a plain SQL identifier", key, name))
			}
		}
	}
	check("table", strings.SplitN(t.Table, ".", 2)...)
	check("id", strings.Split(t.ID, ",")...)
	check("available", t.Available)
	if t.Held != "" {
		check("held", t.Held)
	}
	for _, placeholder := range []string{"{db}", "{barrier_schema}"} {
		if !p.uses(placeholder) {
			err = errors.Join(err, fmt.Errorf("participant.command: participant.replicated requires %s", placeholder))
		}
	}
	return err
}
