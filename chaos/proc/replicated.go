package proc

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// AccountTable names the table and columns of a participant built on participants/replicated.
// The drift sweep reads and alters them by SQL.
type AccountTable struct {
	Table string `yaml:"table" json:"table"`
	ID    string `yaml:"id" json:"id"`
	// Available is the amount that can be spent. Held is the amount reserved by open debits.
	Available string `yaml:"available" json:"available"`
	Held      string `yaml:"held" json:"held"`
}

var identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

func (p *Participant) validReplicated() (err error) {
	t := p.Replicated
	if t == nil {
		return nil
	}
	for _, field := range [][2]string{{"table", t.Table}, {"id", t.ID}, {"available", t.Available}, {"held", t.Held}} {
		if !identifier.MatchString(field[1]) {
			err = errors.Join(err, fmt.Errorf("participant.replicated.%s: %q is not a plain SQL identifier", field[0], field[1]))
		}
	}
	for _, placeholder := range []string{"{db}", "{barrier_schema}"} {
		if !strings.Contains(strings.Join(p.Command, " "), placeholder) {
			err = errors.Join(err, fmt.Errorf("participant.command: participant.replicated requires %s", placeholder))
		}
	}
	return err
}
