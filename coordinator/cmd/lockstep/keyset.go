package main

import (
	"fmt"
	"log/slog"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/internal/encryption"
	"github.com/lockstep-tx/lockstep/region/topology"
)

type keysetCmd struct {
	Create  keysetCreateCmd  `cmd:"" help:"Create a keyset file with one key."`
	Add     keysetAddCmd     `cmd:"" help:"Add a key. It encrypts nothing until you promote it."`
	Promote keysetPromoteCmd `cmd:"" help:"Encrypt new data with a key. First copy the file to every coordinator in every region."`
	List    keysetListCmd    `cmd:"" help:"List the key IDs."`
}

type keysetFile struct {
	File string `arg:"" help:"The keyset file."`
}

type keysetCreateCmd struct{ keysetFile }

// Run creates the file.
func (c *keysetCreateCmd) Run(e *env) error {
	id, err := encryption.Create(c.File)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "created key %d\nBack up %s: encrypted data cannot be read without it.\n"+
		"Start every coordinator with --keyset and --keyset-read-only, then remove --keyset-read-only.\n", id, c.File)
	return err
}

type keysetAddCmd struct{ keysetFile }

// Run adds a key.
func (c *keysetAddCmd) Run(e *env) error {
	id, err := encryption.Add(c.File)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "added key %d\nBack up the file and copy it to every coordinator and operator. When every coordinator has logged the key, run:\n"+
		"  lockstep keyset promote %s --key %d\n", id, c.File, id)
	return err
}

type keysetPromoteCmd struct {
	keysetFile
	Key uint32 `required:"" placeholder:"ID" help:"ID of the key."`
}

// Run promotes a key.
func (c *keysetPromoteCmd) Run(e *env) error {
	if err := encryption.Promote(c.File, c.Key); err != nil {
		return err
	}
	_, err := fmt.Fprintf(e.out, "promoted key %d\nCopy the file to every coordinator and operator. Keep the older keys: stored data still needs them.\n", c.Key)
	return err
}

type keysetListCmd struct{ keysetFile }

// Run lists the keys.
func (c *keysetListCmd) Run(e *env) error {
	ids, primary, err := encryption.Keys(c.File)
	if err != nil {
		return err
	}
	for _, id := range ids {
		use := "decrypts"
		if id == primary {
			use = "encrypts and decrypts (primary)"
		}
		if _, err := fmt.Fprintf(e.out, "%-10d  %s\n", id, use); err != nil {
			return err
		}
	}
	return nil
}

// AfterApply is a kong hook that selects the regions file's keyset for every command with --context.
// The keyset is read on first use, so a failover does not depend on it. A faulty regions file is reported when the command opens it.
func (c *contextFile) AfterApply(parser *kong.Context) error {
	if file, err := topology.Load(c.Context, c.ArbiterEndpoints...); err == nil && file.Keyset != "" {
		encryption.UseOnDemand(file.Keyset, slog.New(slog.NewTextHandler(parser.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	}
	return nil
}
