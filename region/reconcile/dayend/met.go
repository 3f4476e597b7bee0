package dayend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file keeps what the channel has from being reversed. An order that was paid there and not decided here stands in the file of one
// day and in our rows of a later one, on which it looks long: its line is in a finding, of that day or of another channel.

// meet ends what is long together with the finding that has its line, and leaves to a person what may not be its line. It comes before
// anything is reversed. A reversal that was begun is withdrawn, and gone on with where that is too late.
func (b *Book) meet(ctx context.Context, ours Ours, channel string, kind channelfile.Kind) error {
	long, err := b.findings(ctx, "channel = ? AND kind = ? AND class = ? AND (status = 'due' OR status = 'open' AND attempts = 0) ORDER BY id", channel, string(kind), string(Long))
	if err != nil {
		return err
	}
	var failed []error
	for i := range long {
		if err := b.meetOne(ctx, ours, &long[i]); err != nil {
			failed = append(failed, fmt.Errorf("%s %s: %w", long[i].Class, long[i].ID, err))
		}
	}
	return errors.Join(failed...)
}

func (b *Book) meetOne(ctx context.Context, ours Ours, f *Finding) error {
	line, same, err := b.lineOf(ctx, f)
	if err != nil || line == nil || !same && f.Status != StatusDue { // a refund is a person's already
		return err
	}
	if untouched, err := b.withdraw(ctx, ours, f, machine); err != nil || !untouched {
		return err
	}
	if same {
		return b.matched(ctx, f, line)
	}
	return b.moved(ctx, f, StatusOpen, machine, hasIt(line), nil)
}

// lineOf finds the finding that has a paid line for what is long, nil where none has. same says that it is what is missed, and waits for
// it: of the same channel, with the same amount.
func (b *Book) lineOf(ctx context.Context, f *Finding) (line *Finding, same bool, err error) {
	list, err := b.findings(ctx, "finding_key = ? AND kind = ? AND class <> ? ORDER BY found_ms, id", f.Key, string(f.Kind), string(Long))
	for i := range list {
		x := &list[i]
		if x.Class == TakenBack && x.Status != StatusEnded {
			return x, false, nil // whose the money is, a person is asking
		}
		if x.Theirs == nil || x.Theirs.State != channelfile.Paid {
			continue
		}
		waits := x.Status != StatusEnded && (x.Class == LostAnswer || x.Class == Short || x.Class == StateDiffers)
		if waits && x.Channel == f.Channel && f.Ours != nil && x.Theirs.Amount == f.Ours.Amount && x.Theirs.Currency == f.Ours.Currency {
			return x, true, nil
		}
		line = x
	}
	return line, false, err
}

// waiting are the findings that have a paid line for these keys and wait for our side, by key.
func (b *Book) waiting(ctx context.Context, at of, keys []string) (map[string]*Finding, error) {
	args := []any{at.channel, string(at.kind), string(Short), string(LostAnswer), string(StateDiffers), string(Corrected)}
	for _, key := range keys {
		args = append(args, key)
	}
	list, err := b.findings(ctx, "channel = ? AND kind = ? AND class IN (?, ?, ?, ?) AND status <> 'ended' AND finding_key IN (?"+strings.Repeat(", ?", len(keys)-1)+")", args...)
	out := map[string]*Finding{}
	for i := range list {
		if t := list[i].Theirs; t != nil && t.State == channelfile.Paid {
			out[list[i].Key] = &list[i]
		}
	}
	return out, err
}

func hasIt(line *Finding) string {
	as := "paid"
	switch line.Class {
	case Dispute, Fee, Adjustment, Unreferenced:
		as = string(line.Class)
	}
	return fmt.Sprintf("not reversed: %s has it as %s on day %s, with %s; see case %s", line.Channel, as, line.Day, channelfile.Money(line.Theirs.Amount, line.Theirs.Currency), line.ID)
}

func hadIt(line *Finding) string {
	return fmt.Sprintf("matched: the channel had it on day %s, case %s", line.Day, line.ID)
}

// matched ends both findings of one order. Its line was in the suspense pool from its day to ours, as it were: that explains the sums.
func (b *Book) matched(ctx context.Context, f, line *Finding) error {
	return b.moved(ctx, f, StatusEnded, machine, hadIt(line), func(tx *sql.Tx) error {
		outcome := fmt.Sprintf("matched: it is paid here since day %s, case %s", f.Day, f.ID)
		if err := b.move(ctx, tx, line, StatusEnded, machine, outcome); err != nil {
			return err
		}
		if err := b.suspend(ctx, tx, line.of(), &pooled{Row: *line.Theirs, id: idOf("ahead", line.ID), side: "theirs", ahead: true, left: f.Day}); err != nil {
			return err
		}
		return b.audit(ctx, tx, machine, string(line.Class)+" "+string(StatusEnded), fmt.Sprintf("%s %s: %s", line.of(), line.ID, outcome))
	})
}

// foresee says of a dry run's findings what meet would do.
func (b *Book) foresee(ctx context.Context, list []Finding) error {
	for i := range list {
		f := &list[i]
		if f.Class != Long {
			continue
		}
		line, same, err := b.lineOf(ctx, f)
		switch {
		case err != nil:
			return err
		case same:
			f.Status, f.Outcome = StatusEnded, hadIt(line)
		case line != nil:
			f.Status, f.Outcome = StatusOpen, hasIt(line)
		}
	}
	return nil
}

// fillKeys gives findings from before there was a column for their keys what belongs there.
func (b *Book) fillKeys(ctx context.Context) error {
	const page = 1000
	for after := ""; ; {
		list, err := b.findings(ctx, "finding_key = '' AND class <> ? AND id > ? ORDER BY id LIMIT ?", string(BadLine), after, page)
		if err != nil || len(list) == 0 {
			return err
		}
		if err := sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
			for i := range list {
				if _, err := tx.ExecContext(ctx, b.Dialect.Q("UPDATE recon_finding SET finding_key = ? WHERE id = ?"), list[i].Key, list[i].ID); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			return err
		}
		after = list[len(list)-1].ID
	}
}
