package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/doctor"
	"github.com/lockstep-tx/lockstep/internal/encryption"
)

type doctorCmd struct {
	config.Config
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
	Strict bool   `help:"Exit with 1 on warnings too."`
}

// Run prints every check, with a fix for each problem.
func (c *doctorCmd) Run(e *env) error {
	if err := errors.Join(e.faults, c.Check()); err != nil {
		return &failure{fmt.Errorf("the configuration is invalid:\n%w", err), "lockstep doctor --help"}
	}
	if c.Keyset != "" { // The Kafka check reads events.
		if err := encryption.Use(c.Keyset, true, slog.New(slog.DiscardHandler)); err != nil {
			return fmt.Errorf("keyset: %w", err)
		}
	}
	results, err := doctor.Run(e.ctx, &c.Config)
	if err != nil {
		return err
	}
	var table strings.Builder
	count := map[doctor.Level]int{}
	for _, r := range results {
		count[r.Level]++
		fmt.Fprintf(&table, "%-4s %s: %s\n", r.Level, shown(r.Check), shown(r.Detail))
		if r.Fix != "" {
			fmt.Fprintf(&table, "     fix: %s\n", shown(r.Fix))
		}
	}
	if c.Output == "json" {
		err = json.NewEncoder(e.out).Encode(results)
	} else {
		_, err = io.WriteString(e.out, table.String())
	}
	if err == nil && (count[doctor.Fail] > 0 || c.Strict && count[doctor.Warn] > 0) {
		return &failure{fmt.Errorf("failed checks: %d, warnings: %d", count[doctor.Fail], count[doctor.Warn]), "lockstep doctor  # with the same flags, after applying the fixes"}
	}
	return err
}
