package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/region/journal"
)

type migrateCmd struct {
	JournalURL string `name:"journal-url" placeholder:"URL" help:"The journal's database, with a user who may create tables. Defaults to LOCKSTEP_JOURNAL_URL."`
}

// Run creates or upgrades the journal's tables.
func (c *migrateCmd) Run(e *env) error {
	url := cmp.Or(c.JournalURL, e.getenv("LOCKSTEP_JOURNAL_URL"))
	if url == "" {
		return usageError{errors.New("no database: give --journal-url or set LOCKSTEP_JOURNAL_URL")}
	}
	j, err := journal.Open(e.ctx, url)
	if err != nil {
		return &failure{err, "lockstep migrate --help"}
	}
	if err := errors.Join(j.CreateSearchIndex(e.ctx), j.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(e.out, "The journal's tables are up to date. The coordinator's user needs SELECT, INSERT, UPDATE and DELETE on them.")
	return err
}

type journalCmd struct {
	Check      journalCheckCmd  `cmd:"" help:"Check whether a PostgreSQL or MySQL journal has lost finished transactions, for example in a database failover. Exits 1 if it has."`
	AcceptLoss journalAcceptCmd `cmd:"" help:"Accept unknown gids again in slots that lost transactions. A lost transaction that was not restored can then be decided again."`
}

type journalCheckCmd struct{ target }

// Run reports the slots that have lost rows.
func (c *journalCheckCmd) Run(e *env) error {
	var loss journalguard.Loss
	if err := c.get(e, journalguard.Path, nil, &loss); err != nil {
		return err
	}
	if err := printLoss(c.printer(e), loss, "Slots with lost transactions"); err != nil || len(loss.Slots) == 0 {
		return err
	}
	return &failure{errors.New("the journal has lost finished transactions, and these slots refuse gids that may be among them"),
		c.command("journal", "accept-loss") + "  # only after restoring what you can; see docs/databases.md"}
}

type journalAcceptCmd struct{ target }

// Run accepts the loss.
func (c *journalAcceptCmd) Run(e *env) error {
	var loss journalguard.Loss
	if err := c.post(e, journalguard.Path, nil, nil, &loss); err != nil {
		return err
	}
	return printLoss(c.printer(e), loss, "Slots that accept unknown gids again")
}

func printLoss(p printer, loss journalguard.Loss, title string) (err error) {
	switch {
	case p.json:
		err = p.object(loss)
	case len(loss.Slots) == 0:
		_, err = fmt.Fprintln(p.w, "No loss was found.")
	default:
		_, err = fmt.Fprintf(p.w, "%s: %v\n", title, loss.Slots)
	}
	return err
}
