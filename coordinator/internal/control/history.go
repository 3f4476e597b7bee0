package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
)

// History is every operation and audit line that has not been archived.
type History struct {
	Runs  []failover.Run  `json:"runs"`
	Audit []conduct.Entry `json:"audit"`
	// Problem says why the audit cannot be trusted. It is empty if the hash chain is intact.
	Problem string `json:"problem,omitempty"`
}

// History reads and verifies the audit. expectHead, if not empty, is a hash that the audit must still contain.
func (s deployment) History(ctx context.Context, expectHead string) (*History, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	c := s.conductor(Actor{})
	runs, err := c.Runs(ctx)
	if err != nil {
		return nil, err
	}
	lines, err := c.History(ctx)
	if err == nil {
		err = checkNotTruncated(lines, runs, expectHead)
	}
	out := &History{Runs: runs, Audit: append([]conduct.Entry{}, lines...)}
	if err != nil {
		out.Problem = err.Error()
	}
	return out, nil
}

// checkNotTruncated looks for deleted lines at the end of the audit, which leave its chain intact.
// runs must have been read before lines. savedHead may be empty.
func checkNotTruncated(lines []conduct.Entry, runs []failover.Run, savedHead string) error {
	if savedHead != "" && !slices.ContainsFunc(lines, func(l conduct.Entry) bool { return l.Hash == savedHead || l.Prev == savedHead }) {
		return fmt.Errorf("no audit line has the hash %s: the audit was truncated or rewritten, or that line was archived", text.Escape(savedHead))
	}
	var archivedUntil time.Time
	if len(lines) > 0 && lines[0].Prev != "" {
		if err := archivedUntil.UnmarshalText([]byte(lines[0].At)); err != nil {
			return err
		}
	}
	for _, run := range runs {
		if time.UnixMilli(run.BegunMillis).After(archivedUntil) && !slices.ContainsFunc(lines, func(l conduct.Entry) bool { return l.Op == run.Plan.ID }) {
			return fmt.Errorf("the audit has no line for operation %s: it was truncated", text.Escape(run.Plan.ID))
		}
	}
	return nil
}

// Archive passes the entries older than before to save, and deletes them if save succeeds.
func (s Support) Archive(ctx context.Context, a Actor, before time.Time, save func(History) error) error {
	if err := authorize(a); err != nil {
		return err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	return s.conductor(a).Archive(ctx, before, func(runs []failover.Run, lines []conduct.Entry) error {
		return save(History{Runs: runs, Audit: lines})
	})
}
