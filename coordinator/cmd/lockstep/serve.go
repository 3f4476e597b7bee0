package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/server"
	"github.com/lockstep-tx/lockstep/region/topology"
)

type serveCmd struct {
	config.Config
}

// Run serves until the process is told to stop.
func (c *serveCmd) Run(e *env) error {
	if err := errors.Join(e.faults, c.Check()); err != nil {
		return &failure{usageError{fmt.Errorf("the configuration is invalid:\n%w", err)}, "lockstep config check  # with the same flags"}
	}
	log := newLog(e.err, &c.Config)
	tuning, stopTuning := context.WithCancel(e.ctx)
	defer stopTuning()
	tuneCollector(tuning)
	for {
		s, err := server.New(e.ctx, &c.Config, version, log)
		if err != nil {
			if e.ctx.Err() != nil && errors.Is(err, context.Canceled) {
				return nil
			}
			return &failure{err, "lockstep config check  # with the same flags; lockstep doctor also checks the services"}
		}
		if err := s.Run(e.ctx); !errors.Is(err, server.ErrStoresRefused) {
			return err
		}
	}
}

func newLog(w io.Writer, c *config.Config) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.LogLevel)); err != nil {
		level = slog.LevelInfo // Check has refused it
	}
	opts := &slog.HandlerOptions{Level: level}
	if c.LogJson {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

type configCmd struct {
	Print     configPrintCmd     `cmd:"" help:"Print the effective configuration as a YAML file."`
	Check     configCheckCmd     `cmd:"" help:"Check a configuration and report all its errors."`
	FromDTM   configFromDTMCmd   `cmd:"" name:"from-dtm" help:"Convert DTM's configuration file, and report the keys that have no equivalent."`
	Reference configReferenceCmd `cmd:"" hidden:"" help:"Print docs/reference/config.md."`
}

type configPrintCmd struct{ config.Config }

// Run prints the configuration.
func (c *configPrintCmd) Run(e *env) error {
	fmt.Fprint(e.out, c.Print())
	return e.faults
}

type configCheckCmd struct{ config.Config }

// Run reports faults.
func (c *configCheckCmd) Run(e *env) error {
	if err := errors.Join(e.faults, c.Check(), c.CheckAdvertised(), c.checkListeners(), c.checkFiles()); err != nil {
		return &failure{fmt.Errorf("the configuration is invalid:\n%w", err), "lockstep serve --help"}
	}
	for _, warning := range c.AccessWarnings() {
		fmt.Fprintln(e.err, "warning:", warning)
	}
	fmt.Fprintln(e.out, "the configuration is valid")
	return nil
}

// checkFiles parses the files that serve would parse at startup.
func (c *configCheckCmd) checkFiles() error {
	var faults []error
	if _, err := os.Stat(c.Tokens); err == nil { // Check reports a missing file
		_, err = auth.New(auth.Config{TokensFile: c.Tokens})
		faults = append(faults, err)
	}
	if c.RegionsFile != "" {
		if f, err := topology.Load(c.RegionsFile, c.ArbiterEndpoints...); err != nil {
			faults = append(faults, fmt.Errorf("regions-file: %w", err))
		} else if _, ok := f.Regions[c.Region]; !ok {
			faults = append(faults, fmt.Errorf("region: %q is not in %s, which has %v", c.Region, c.RegionsFile, f.Names()))
		}
	}
	return errors.Join(faults...)
}

// checkListeners finds what serve would report only when it binds.
func (c *configCheckCmd) checkListeners() error {
	addresses := []string{c.HttpAddr, c.GrpcAddr, c.AdminAddr}
	for i, address := range addresses {
		if slices.Contains(addresses[:i], address) && !strings.HasSuffix(address, ":0") {
			return fmt.Errorf("%s is also the address of another listener; http-addr, grpc-addr and admin-addr must differ", address)
		}
	}
	return nil
}

type configReferenceCmd struct{}

// Run prints the reference.
func (configReferenceCmd) Run(e *env) error {
	fmt.Fprint(e.out, config.Reference())
	return nil
}

type tokenCmd struct {
	New tokenNewCmd `cmd:"" help:"Create a token. It is shown once; the tokens file stores only its hash."`
}

type tokenNewCmd struct {
	Role string `help:"The token's role: viewer, operator, admin or application." required:"" enum:"viewer,operator,admin,application"`
	Name string `help:"Name of the token's user, as shown in the audit log." required:""`
}

// Run makes a token.
func (c *tokenNewCmd) Run(e *env) error {
	role, _ := auth.ParseRole(c.Role)
	if err := auth.CheckName(c.Name); err != nil {
		return &failure{usageError{fmt.Errorf("--name: %w", err)}, fmt.Sprintf("lockstep token new --role %s --name YOU", role)}
	}
	token, line := auth.NewToken(role, c.Name)
	fmt.Fprintf(e.out, "token: %s\nline for the tokens file: %s\n", token, line)
	return nil
}
