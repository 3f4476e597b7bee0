package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// arbiterCaller returns the name with which the CLI authenticates to the arbiter, or "" if it has none.
func arbiterCaller(f *topology.File, user string) (string, error) {
	if f.ArbiterCert == "" {
		return user, nil
	}
	certs, err := auth.LoadCertificates(f.ArbiterCert, f.ArbiterKey, "", slog.New(slog.DiscardHandler))
	if err != nil {
		return "", err
	}
	return cmp.Or(user, certs.Name()), nil
}

// checkNotTruncated looks for deleted lines at the end of the audit, which leave its chain intact.
// runs must have been read before lines. savedHead may be empty.
func checkNotTruncated(lines []conduct.Entry, runs []failover.Run, savedHead string) error {
	if savedHead != "" && !slices.ContainsFunc(lines, func(l conduct.Entry) bool { return l.Hash == savedHead || l.Prev == savedHead }) {
		return fmt.Errorf("no audit line has the hash %s: the audit was truncated or rewritten, or that line was archived", shown(savedHead))
	}
	var archivedUntil time.Time
	if len(lines) > 0 && lines[0].Prev != "" {
		if err := archivedUntil.UnmarshalText([]byte(lines[0].At)); err != nil {
			return err
		}
	}
	for _, run := range runs {
		if time.UnixMilli(run.BegunMillis).After(archivedUntil) && !slices.ContainsFunc(lines, func(l conduct.Entry) bool { return l.Op == run.Plan.ID }) {
			return fmt.Errorf("the audit has no line for operation %s: it was truncated", shown(run.Plan.ID))
		}
	}
	return nil
}
