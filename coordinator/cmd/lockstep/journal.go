package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/region/journal"
)

type migrateCmd struct {
	JournalURL string `name:"journal-url" placeholder:"URL" help:"The journal's database, with a user who may create tables. Defaults to LOCKSTEP_JOURNAL_URL. With several databases, run the command for each."`
}

// Run creates or upgrades the journal's tables.
func (c *migrateCmd) Run(e *env) error {
	url := cmp.Or(c.JournalURL, e.getenv("LOCKSTEP_JOURNAL_URL"))
	if url == "" {
		return usageError{errors.New("no database: give --journal-url or set LOCKSTEP_JOURNAL_URL")}
	}
	if err := journal.Migrate(e.ctx, url); err != nil {
		return &failure{err, "lockstep migrate --help"}
	}
	_, err := fmt.Fprintln(e.out, "The journal's tables are up to date. The coordinator's user needs SELECT, INSERT, UPDATE and DELETE on them.")
	return err
}

type journalCmd struct {
	Check      journalCheckCmd  `cmd:"" help:"Check whether a PostgreSQL or MySQL journal has lost finished transactions, for example in a database failover. Exits 1 if it has."`
	AcceptLoss journalAcceptCmd `cmd:"" help:"Accept unknown gids again in slots that lost transactions. A lost transaction that was not restored can then be decided again."`
	Split      journalSplitCmd  `cmd:"" help:"Copy a stopped region's journal to more databases, and permanently retire the old ones. It is safe to repeat. See docs/scaling.md."`
}

type journalSplitCmd struct {
	From []string `help:"The journal's database, with the user who owns its tables. Repeat it in order if there are several." placeholder:"URL" required:"" sep:" " env:"LOCKSTEP_SPLIT_FROM"`
	To   []string `help:"An empty PostgreSQL or MySQL database. Repeat it in the order of --journal-databases." placeholder:"URL" required:"" sep:" " env:"LOCKSTEP_SPLIT_TO"`
}

// Run splits the journal.
func (c *journalSplitCmd) Run(e *env) error {
	if err := config.CheckJournalDatabases(c.To); err != nil {
		return usageError{fmt.Errorf("--to: %w; nothing was changed", err)}
	}
	out := &linePrinter{e: e}
	err := journal.Split(e.ctx, c.From, c.To, func(step string) { out.line(step) })
	return out.finish(err, "the journal is split. Start the coordinators with the new databases in --journal-databases", "")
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
