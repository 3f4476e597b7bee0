package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sidecar"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

type tableCmd struct {
	Draft tableDraftCmd `cmd:"" help:"Print a draft of the sidecar's file for existing tables."`
	Check tableCheckCmd `cmd:"" help:"Check the sidecar's file against the table, its rows and the open holds, and try each branch. Run it as the sidecar's database user. Commits nothing. Exits with 1 if it finds an error or an obstacle."`
	Guard tableGuardCmd `cmd:"" help:"Install or update the triggers that reject direct changes to the listed columns."`
}

type tableDatabase struct {
	DB     string     `name:"db" help:"One region's database: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:FILE." required:"" env:"LOCKSTEP_PARTICIPANTS_DB"`
	DBFile dbFileFlag `embed:""`
}

func (f tableDatabase) use(ctx context.Context, work func(*sql.DB, sqldb.Dialect) error) error {
	if path, isSQLite := strings.CutPrefix(f.DB, "sqlite:"); isSQLite { // Opening it would create it.
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("--db: %w", err)
		}
	}
	db, dialect, err := sqldb.Open(ctx, f.DB)
	if err != nil {
		return fmt.Errorf("--db: %w", err)
	}
	return errors.Join(work(db, dialect), db.Close())
}

type tableFile struct {
	Config   string        `help:"The sidecar's YAML file." required:"" placeholder:"FILE"`
	Database tableDatabase `embed:""`
}

func (f tableFile) use(ctx context.Context, work func(*sidecar.Config, *sql.DB, sqldb.Dialect) error) error {
	config, err := sidecar.Load(f.Config)
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	return f.Database.use(ctx, func(db *sql.DB, d sqldb.Dialect) error { return work(config, db, d) })
}

type tableDraftCmd struct {
	Database   tableDatabase `embed:""`
	Table      []string      `help:"The table, as NAME or SCHEMA.NAME. With --name, repeat it for each table." required:"" sep:"none"`
	Name       string        `help:"Draft a file with the key tables and this name, whose branches insert, change and delete rows. Write each counter as TABLE.COLUMN."`
	Counters   []string      `help:"The columns to which branches add, with the balance first. Required unless one column is clearly the balance." placeholder:"COLUMN" xor:"counters"`
	NoCounters bool          `help:"The table has no amounts, so its branch replaces a value." xor:"counters"`
}

// Run prints the draft.
func (c *tableDraftCmd) Run(ctx context.Context, out io.Writer) error {
	if c.NoCounters {
		c.Counters = []string{}
	} else if len(c.Counters) == 0 {
		c.Counters = nil
	}
	return c.Database.use(ctx, func(db *sql.DB, d sqldb.Dialect) error {
		text, err := c.draft(ctx, db, d)
		if err == nil {
			_, err = out.Write(text)
		}
		return err
	})
}

func (c *tableDraftCmd) draft(ctx context.Context, db *sql.DB, d sqldb.Dialect) ([]byte, error) {
	switch {
	case c.Name != "":
		return sidecar.DraftTables(ctx, db, d, c.Name, c.Table, c.Counters)
	case len(c.Table) > 1:
		return nil, errors.New("a file for several tables needs --name, such as --name shop")
	}
	return sidecar.Draft(ctx, db, d, c.Table[0], c.Counters)
}

type tableCheckCmd struct {
	File tableFile `embed:""`
}

// Run prints one line for each finding.
func (c *tableCheckCmd) Run(ctx context.Context, out io.Writer) error {
	return c.File.use(ctx, func(config *sidecar.Config, db *sql.DB, d sqldb.Dialect) error {
		findings, err := sidecar.Check(ctx, config, db, d)
		if err != nil {
			return err
		}
		for _, f := range findings {
			if _, err := fmt.Fprintf(out, "%s: %s\n", f.Severity, f.Text); err != nil {
				return err
			}
		}
		if len(findings.AtLeast(sidecar.Obstacle)) > 0 {
			return fmt.Errorf("%s does not fit %s; nothing was changed", c.File.Config, config.Describe())
		}
		_, err = fmt.Fprintf(out, "%s fits %s, its rows and its open holds in this database\n", c.File.Config, config.Describe())
		return err
	})
}

type tableGuardCmd struct {
	File        tableFile `embed:""`
	Remove      bool      `help:"Remove the guard, as a migration of a listed column requires."`
	Print       bool      `help:"Print the statements that this database needs, one on each line, instead of running them. For MySQL they are a script for its client, with DELIMITER lines."`
	NoDelimiter bool      `help:"With --print: leave out MySQL's DELIMITER lines, for a tool that sends each line to the server."`
}

// Run reads the triggers again before it reports success.
func (c *tableGuardCmd) Run(ctx context.Context, out io.Writer, log *slog.Logger) error {
	return c.File.use(ctx, func(config *sidecar.Config, db *sql.DB, d sqldb.Dialect) error {
		statements, err := sidecar.GuardStatements(ctx, config, db, d, c.Remove)
		if err != nil {
			return err
		}
		if c.Print {
			return c.print(out, log, d, statements)
		}
		for _, statement := range statements {
			if _, err := db.ExecContext(ctx, statement); err != nil {
				return fmt.Errorf("%.60s…: %w; the command is safe to repeat", statement, sidecar.ExplainTriggerError(err))
			}
		}
		if left, err := sidecar.GuardStatements(ctx, config, db, d, c.Remove); err != nil || len(left) > 0 {
			return errors.Join(errors.New("the triggers could not be verified; repeat the command"), err)
		}
		result := "is guarded"
		if c.Remove {
			result = "has no guard"
		}
		_, err = fmt.Fprintf(out, "%s %s in this database\n", config.Describe(), result)
		return err
	})
}

func (c *tableGuardCmd) print(out io.Writer, log *slog.Logger, d sqldb.Dialect, statements []string) error {
	if len(statements) == 0 {
		return nil
	}
	script := strings.Join(statements, ";\n") + ";\n"
	if d.Dialect == barrier.MySQL && !c.NoDelimiter && !c.Remove { // A trigger's body has a semicolon.
		log.Warn("the script has DELIMITER lines for the mysql client; pass --no-delimiter if your tool sends each line to the server")
		script = "DELIMITER //\n" + strings.Join(statements, " //\n") + " //\nDELIMITER ;\n"
	}
	_, err := io.WriteString(out, script)
	return err
}
