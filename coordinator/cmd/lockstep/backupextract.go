package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/backup"
)

type backupExtractCmd struct {
	backupLocation
	Participant string `help:"The participant, by its name in --participant-db when the backup was created." required:"" placeholder:"NAME"`
	To          string `help:"The file to create. It must not exist, and is not encrypted." required:"" placeholder:"FILE"`
}

// Run extracts the dump.
func (c *backupExtractCmd) Run(e *env) error {
	if c.To == "" || c.To == "-" {
		return usageError{errors.New("--to: name a file to create")}
	}
	store, err := c.store(e)
	if err != nil {
		return err
	}
	manifest, err := backup.Extract(e.ctx, store, c.Participant, c.To)
	if err != nil {
		return fmt.Errorf("%s: %w", c.Location, err)
	}
	if err := printManifest(e, manifest); err != nil {
		return err
	}
	out, dump := &linePrinter{e: e}, manifest.Files[0]
	out.line("wrote " + c.To + ", which is not encrypted and has the data of " + strings.Join(dump.Participants(), " and "))
	const then = "as in docs/runbooks/participant-database.md"
	if load := dump.LoadCommand(c.To); load != "" {
		return out.finish(nil, "Load it into an empty database, and delete the file. Then start the participant and recover it, "+then, load)
	}
	return out.finish(nil, "The file is the SQLite database. Start the participant on it and recover it, "+then, "lockstep participant recover --help")
}
