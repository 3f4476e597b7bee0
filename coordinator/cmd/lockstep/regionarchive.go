package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionArchiveCmd struct {
	contextFile
	dryRun
	To        string        `help:"New file for the archive, in the JSON format of region history." required:"" placeholder:"FILE"`
	OlderThan time.Duration `help:"Archive entries older than this. Keep it above the cooldown of region watch." default:"2160h"`
}

// Run archives the history.
func (c *regionArchiveCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionArchiveCmd) run(e *env, o *opened) error {
	if c.OlderThan < 0 {
		return usageError{errors.New("--older-than must not be negative")}
	}
	errDryRun, summary, saved := errors.New("dry run"), "", false
	err := o.Support().Archive(e.ctx, actor(c.Who), time.Now().Add(-c.OlderThan), func(old control.History) error {
		summary = fmt.Sprintf("%d operations and %d audit lines to %s", len(old.Runs), len(old.Audit), c.To)
		if c.DryRun {
			return errDryRun
		}
		err := createDurably(c.To, old)
		saved = err == nil
		return err
	})
	switch {
	case errors.Is(err, errDryRun):
		_, err = fmt.Fprintln(e.out, "would archive", summary)
	case err == nil:
		_, err = fmt.Fprintln(e.out, "archived", summary)
	case saved:
		err = fmt.Errorf("%w; keep %s, because some of its entries may already be deleted, and repeat with a new file", err, c.To)
	default:
		err = fmt.Errorf("%w; nothing was deleted", err)
	}
	return err
}

// createDurably writes value as JSON to a new file, and syncs the file and its directory.
func createDurably(path string, value any) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(file).Encode(value), file.Sync(), file.Close()); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
