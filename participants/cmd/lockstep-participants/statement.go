package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
)

type statementCmd struct {
	Channels string `help:"The channels file." required:"" type:"path" placeholder:"FILE"`
	Channel  string `help:"Name of an account in the channels file." required:"" placeholder:"NAME"`
	Day      string `help:"The channel's business day." required:"" placeholder:"YYYY-MM-DD"`
	Out      string `help:"Directory for the statement. Use one for each account: a file with the same name is replaced." required:"" type:"path" placeholder:"DIR"`
}

// Run downloads the statement and prints its path.
func (c *statementCmd) Run(ctx context.Context, out io.Writer) (err error) {
	set, err := channels.Load(c.Channels)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	account := set.Channels[c.Channel]
	if account == nil {
		return fmt.Errorf("--channel: %s has no account %q; it has %s", c.Channels, c.Channel, strings.Join(slices.Sorted(maps.Keys(set.Channels)), ", "))
	}
	file, err := account.Statement(ctx, c.Day)
	if err != nil {
		return withStatementExit(fmt.Errorf("no statement of %s was saved: %w", c.Channel, err))
	}
	if err := os.MkdirAll(c.Out, 0o700); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	path := filepath.Join(c.Out, file.Name)
	if err := writeFile(path, string(file.Data)); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	_, err = fmt.Fprintln(out, path)
	return err
}

// withStatementExit adds the exit code that tells a scheduler whether to retry.
func withStatementExit(err error) error {
	switch {
	case errors.Is(err, channel.ErrEmptyDay):
		return errors.Join(err, exitError(3))
	case errors.Is(err, channel.ErrStatementNotReady):
		return errors.Join(err, exitError(4))
	}
	return err
}
