package engine

import "context"

// JournalGuard detects that the journal has lost acknowledged rows, for example in a failover to an asynchronous standby.
type JournalGuard interface {
	// Append replaces Journal.Append for rows whose records may then be deleted from the store. Calls do not overlap.
	// After a slot.PartialError, the rows of the other slots count as written.
	Append(ctx context.Context, rows []Row) error
	// Check returns an error that wraps ErrUnavailable if the journal has lost rows of slot n.
	// taken changes each time this process takes the slot.
	Check(ctx context.Context, n int, taken uint64) error
}

func (r *Runner) appendGuarded(ctx context.Context, rows []Row) error {
	if r.cfg.JournalGuard == nil {
		return r.journal.Append(ctx, rows)
	}
	return r.cfg.JournalGuard.Append(ctx, rows)
}

// checkComplete must pass after a read of the journal before a gid that the read did not return is treated as new.
func (r *Runner) checkComplete(ctx context.Context, n int) error {
	if r.cfg.JournalGuard == nil {
		return nil
	}
	taken, _ := r.known.state(n)
	return r.cfg.JournalGuard.Check(ctx, n, taken)
}
