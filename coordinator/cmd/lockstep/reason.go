package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/alecthomas/kong"
)

type reasonFlag struct {
	Reason string `help:"Reason for the audit log, such as a ticket." placeholder:"TEXT"`
}

func (r reasonFlag) check() error {
	if len(r.Reason) > 500 || !utf8.ValidString(r.Reason) {
		return usageError{errors.New("--reason must be text of at most 500 bytes")}
	}
	return nil
}

// auditedByCoordinator lists the audited commands that have no --who.
var auditedByCoordinator = []string{"tx retry", "tx stop", "journal accept-loss", "import-dtm"}

// addReasonFlags gives every audited command --reason. Where the flag was released under another name, both names work.
func (e *env) addReasonFlags(parser *kong.Kong) error {
	shared, err := kong.New(&e.audit, kong.NoDefaultHelp())
	if err != nil {
		return fmt.Errorf("define --reason: %w", err)
	}
	for _, command := range parser.Model.Leaves(false) {
		flags := map[string]*kong.Flag{}
		for _, flag := range slices.Concat(command.AllFlags(false)...) {
			for _, name := range append([]string{flag.Name}, flag.Aliases...) {
				flags[name] = flag
			}
		}
		switch older := cmp.Or(flags["why"], flags["text"]); {
		case flags["reason"] != nil:
		case older != nil && older.Required: // Its released name stays in the usage line.
			older.Aliases = append(older.Aliases, "reason")
			older.Help += " Alias: --reason."
		case older != nil:
			older.Aliases = append(older.Aliases, older.Name)
			older.Help += " Alias: --" + older.Name + "."
			older.Name = "reason"
		case flags["who"] != nil || slices.Contains(auditedByCoordinator, command.Path()):
			command.Flags = append(command.Flags, shared.Model.Flags...)
		}
	}
	return nil
}
