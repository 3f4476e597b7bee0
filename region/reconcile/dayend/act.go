package dayend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

const machine = "lockstep recon"

// act does what is due of a channel, of whatever day. What fails stays due; one failure does not hold up the others.
func (b *Book) act(ctx context.Context, ours Ours, m *channelfile.Mapping, o Options) error {
	channel, kind := m.Channel, m.Kind
	if err := b.meet(ctx, ours, channel, kind); err != nil {
		return err // nothing is reversed of which this is not known
	}
	due, err := b.findings(ctx, "channel = ? AND kind = ? AND status = 'due' ORDER BY id", channel, string(kind))
	if err != nil || len(due) == 0 {
		return err
	}
	lines, err := b.unmatchedLines(ctx, of{channel: channel, kind: kind}, due, nil)
	if err != nil {
		return err
	}
	held := o.Held
	var failed []error
	for i := range due {
		f := &due[i]
		if ctx.Err() != nil {
			return errors.Join(append(failed, ctx.Err())...)
		}
		if o.acted != nil {
			if err := o.acted(); err != nil {
				return err
			}
		}
		var err error
		switch {
		case f.Class == LostAnswer:
			err = b.recover(ctx, ours, f)
		case f.Class == Long && held == "":
			// Before each: there may be many, and a file with what is missed may come meanwhile.
			if held, err = b.HeldOf(ctx, m); err == nil && held == "" {
				err = b.reverse(ctx, ours, m, f, lines)
			}
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("%s %s: %w", f.Class, f.ID, err))
		}
	}
	return errors.Join(failed...)
}

// GoOn does what is due of a channel's kind, of every day that was compared. What fails stays due. held is that of Options.
func (b *Book) GoOn(ctx context.Context, m *channelfile.Mapping, ours Ours, held string) error {
	return b.act(ctx, ours, m, Options{Held: held})
}

// Standing counts the findings of a channel's kind that are not ended, of every day, by class, and how many of them are due:
// done without a person.
func (b *Book) Standing(ctx context.Context, channel string, kind channelfile.Kind) (standing map[Class]int, due int, err error) {
	standing = map[Class]int{}
	err = sqlrows.Each(ctx, b.DB, b.Dialect.Q("SELECT class, status, count(*) FROM recon_finding WHERE channel = ? AND kind = ? AND status <> 'ended' GROUP BY class, status"), []any{channel, string(kind)}, func(rows *sql.Rows) error {
		var class Class
		var status Status
		var n int
		if err := rows.Scan(&class, &status, &n); err != nil {
			return err
		}
		standing[class] += n
		if status == StatusDue {
			due += n
		}
		return nil
	})
	return standing, due, err
}

// badLines is how many lines of a channel nobody has read yet.
func (b *Book) badLines(ctx context.Context, channel string, kind channelfile.Kind) (n int, err error) {
	err = b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT count(*) FROM recon_finding WHERE channel = ? AND kind = ? AND class = ? AND status = 'open'"), channel, string(kind), string(BadLine)).Scan(&n)
	return n, err
}

// HeldOf is Held, and looks into the inboxes too: a correction of a day that was compared may have what is missed, and so may the file of a later
// one, also where it was refused.
func (b *Book) HeldOf(ctx context.Context, m *channelfile.Mapping) (string, error) {
	held, err := b.Held(ctx, m.Channel, m.Kind)
	if err != nil || held != "" {
		return held, err
	}
	waiting, err := b.Waiting(ctx, m)
	if err != nil {
		return "", err
	}
	last, err := b.lastDay(ctx, m.Channel, m.Kind)
	if err != nil || last == "" {
		return "", err
	}
	for _, path := range waiting {
		day, _, _ := m.DayOf(filepath.Base(path)) // Waiting has those that have one
		r, err := b.run(ctx, of{m.Channel, m.Kind, day})
		if err != nil {
			return "", err
		}
		if day <= last && r == nil {
			continue
		}
		if b.mayBeAnothers(m, path) {
			return path + " is not signed by " + m.Channel + ", and may list the missing payments; refunds are held until you move it to its channel's inbox or remove it", nil
		}
		if day > last {
			return path + " is for a later day and may list the missing payments; refunds are held until that day is compared or you reject the file (lockstep recon reject)", nil
		}
		return path + " arrived after its day was compared; refunds are held until you load it (lockstep recon amend) or reject it (lockstep recon reject)", nil
	}
	path, err := b.refusedAfter(m, last)
	if err != nil || path == "" {
		return "", err
	}
	end := "reject it (lockstep recon reject)"
	if filepath.Dir(path) == b.SharedInbox() {
		end = "remove it"
	}
	return path + " was refused, and the correct file may list the missing payments. Refunds are held until its replacement or a later day is compared, or you " + end, nil
}

// Held says why what is long is not reversed, "" if nothing is in the way.
func (b *Book) Held(ctx context.Context, channel string, kind channelfile.Kind) (string, error) {
	n, err := b.badLines(ctx, channel, kind)
	if err != nil {
		return "", err
	}
	if n > 0 {
		return fmt.Sprintf("%d bad lines of %s %s are open and may be the missing payments; refunds are held until you settle them", n, channel, kind), nil
	}
	var later sql.NullString // NULL also where no day was compared
	err = b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT min(day) FROM recon_file WHERE channel = ? AND kind = ? AND day > (SELECT max(day) FROM recon_run WHERE channel = ? AND kind = ?)"),
		channel, string(kind), channel, string(kind)).Scan(&later)
	if err != nil || !later.Valid {
		return "", err
	}
	return fmt.Sprintf("the file of day %s is loaded and may list the missing payments; refunds are held until you compare that day (lockstep recon run) or remove the file (lockstep recon unload)", later.String), nil
}

// recover asks what became of a payment whose answer was lost. A payment that is paid now is one of a later day: its line
// goes ahead into the pool, so that it is not missed there.
func (b *Book) recover(ctx context.Context, ours Ours, f *Finding) error {
	k, err := ours.Ask(ctx, f.Key)
	if err != nil {
		return err
	}
	since, err := b.since(ctx, f)
	if err != nil {
		return err
	}
	switch {
	case since != nil && k.State != channelfile.Open:
		return b.moved(ctx, f, StatusOpen, machine, fmt.Sprintf("our payment is %s, and the channel has since changed its record; see case %s", k.State, since.ID), nil)
	case k.State == channelfile.Open:
		return nil // it stays due
	case k.State == channelfile.Failed:
		return b.moved(ctx, f, StatusOpen, machine, "refused in our records but paid in the statement; book the order or ask the channel to refund it", nil)
	case k.Amount != f.Theirs.Amount || k.Currency != f.Theirs.Currency:
		return b.moved(ctx, f, StatusOpen, machine, fmt.Sprintf("it is paid, with %s; theirs is %s", channelfile.Money(k.Amount, k.Currency), channelfile.Money(f.Theirs.Amount, f.Theirs.Currency)), b.ahead(ctx, f))
	}
	return b.moved(ctx, f, StatusEnded, machine, "recovered: it is paid", b.ahead(ctx, f))
}

// ahead puts a finding's line into the pool as one whose other side comes with a later day's rows.
func (b *Book) ahead(ctx context.Context, f *Finding) func(*sql.Tx) error {
	return func(tx *sql.Tx) error {
		return b.suspend(ctx, tx, f.of(), &pooled{Row: *f.Theirs, id: idOf("ahead", f.ID), side: "theirs", ahead: true})
	}
}

// ReversalPrefix begins the id of every reversal of ours.
const ReversalPrefix = payment.ReconciliationPrefix

// ReversalID is the id under which a finding is reversed: the same finding is reversed under the same id for ever.
func ReversalID(f *Finding) string { return ReversalPrefix + f.ID }

// reverse undoes what is long, unless a finding has its line by now. The reversal is written down before it is made, so that nothing is undone
// that is not recorded.
func (b *Book) reverse(ctx context.Context, ours Ours, m *channelfile.Mapping, f *Finding, lines unmatched) error {
	if err := b.meetOne(ctx, ours, f); err != nil || f.Status != StatusDue {
		return err
	}
	if err := b.lost(ctx, ours, m, f); err != nil || f.Status != StatusDue {
		return err
	}
	if err := b.recheck(ctx, ours, m, f, lines); err != nil || f.Status != StatusDue {
		return err
	}
	if err := b.askChannel(ctx, ours, m, f); err != nil || f.Status != StatusDue {
		return err
	}
	id := ReversalID(f)
	err := sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		// A person who settles the case at this moment is either before this, or finds it changed.
		ok, err := b.Dialect.Change(ctx, tx, "UPDATE recon_finding SET attempts = attempts + 1 WHERE id = ? AND status = 'due' AND attempts = ?", f.ID, f.Attempts)
		if err == nil && !ok {
			err = &Conflict{"case", f.ID + " was changed by somebody else meanwhile"}
		}
		if err != nil {
			return err
		}
		fresh, err := b.inserted(ctx, tx, "INTO recon_reversal (id, finding, state, begun_ms) VALUES (?, ?, 'begun', ?)", id, f.ID, b.Now().UnixMilli())
		if err != nil || !fresh {
			return err
		}
		return b.audit(ctx, tx, machine, "reversal begun", fmt.Sprintf("%s %s: %s", f.of(), id, f.Key))
	})
	if err != nil {
		return err
	}
	f.Attempts++
	outcome, done, err := ours.Reverse(ctx, id, f.Key)
	var no *Conflict
	switch {
	case errors.As(err, &no):
		return b.moved(ctx, f, StatusOpen, machine, "it was not reversed: "+no.Error(), b.reversed(ctx, id, notReversed+no.Error()))
	case err != nil || !done:
		return err
	}
	undo, err := b.undoing(ctx, ours, f)
	if err != nil {
		return err // the same reversal is asked for again, and answered
	}
	return b.moved(ctx, f, StatusEnded, machine, outcome, func(tx *sql.Tx) error {
		if undo != nil {
			if err := b.suspend(ctx, tx, of{f.Channel, f.Kind, ""}, undo); err != nil {
				return err
			}
		}
		return b.reversed(ctx, id, outcome)(tx)
	})
}

// notReversed begins what a reversal came to that was refused.
const notReversed = "not reversed: "

func (b *Book) reversed(ctx context.Context, id, outcome string) func(*sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, b.Dialect.Q("UPDATE recon_reversal SET state = 'done', outcome = ?, done_ms = ? WHERE id = ?"), clip(outcome, 1000), b.Now().UnixMilli(), id)
		return err
	}
}

// Bookable is nil for a case that Book ends, and a *Conflict that says why for any other.
func Bookable(f *Finding) error {
	if f.Class != Short && f.Class != StateDiffers && f.Class != LostAnswer && f.Class != Corrected || f.Theirs == nil || f.Theirs.State != channelfile.Paid {
		return &Conflict{"case", fmt.Sprintf("%s is %s: only a payment that is missing from our records can be booked; settle it instead", f.ID, f.Class)}
	}
	return nil
}

// MayBook reads a case that a person is about to Book; a *Conflict says why it may not be.
func (b *Book) MayBook(ctx context.Context, id, who, reason string) (*Finding, error) {
	f, err := b.person(ctx, id, who, reason)
	if err == nil {
		err = Bookable(f)
	}
	if err != nil {
		return nil, err
	}
	since, err := b.since(ctx, f)
	if err == nil && since != nil {
		err = &Conflict{"case", fmt.Sprintf("the channel has since changed this order; book case %s (%s) and settle this one", since.ID, since.Class)}
	}
	return f, err
}

// since finds what the channel has said of a case's order after it: that it was taken back, or corrected.
func (b *Book) since(ctx context.Context, f *Finding) (*Finding, error) {
	later, err := b.findings(ctx, "finding_key = ? AND channel = ? AND kind = ? AND class IN (?, ?) AND id <> ? AND found_ms >= ? ORDER BY found_ms DESC, id", f.Key, f.Channel, string(f.Kind), string(TakenBack), string(Corrected), f.ID, f.FoundMS)
	if err != nil || len(later) == 0 {
		return nil, err
	}
	return &later[0], nil
}

// Book ends a short case: the order that we lack is made, by whom and why stands in the audit. It is one of a later day then,
// so that its line goes ahead into the pool.
func (b *Book) Book(ctx context.Context, ours Ours, id string, how Missing) (*Finding, error) {
	f, err := b.MayBook(ctx, id, how.Who, how.Reason)
	if err != nil {
		return nil, err
	}
	outcome, done, err := ours.Book(ctx, f, how)
	if err != nil {
		return f, errors.Join(err, b.moved(ctx, f, StatusOpen, how.Who, "it was not booked: "+err.Error(), nil))
	}
	if !done {
		return f, b.moved(ctx, f, StatusOpen, how.Who, outcome, nil)
	}
	return f, b.moved(ctx, f, StatusEnded, how.Who, outcome+": "+how.Reason, b.ahead(ctx, f))
}

// Settle ends a case without moving money: a person has seen to it elsewhere, and says how. A reversal that was begun and never made is
// withdrawn through ours, which may be nil where there is none.
func (b *Book) Settle(ctx context.Context, ours Ours, id, who, reason string) (*Finding, error) {
	f, err := b.MaySettle(ctx, ours, id, who, reason)
	if err != nil {
		return nil, err
	}
	untouched, err := b.withdraw(ctx, ours, f, who)
	if err == nil && !untouched {
		err = reversing(id)
	}
	if err != nil {
		return nil, err
	}
	return f, b.moved(ctx, f, StatusEnded, who, "settled: "+reason, nil)
}

// MaySettle reads a case that a person is about to Settle; a *Conflict says why it may not be.
func (b *Book) MaySettle(ctx context.Context, ours Ours, id, who, reason string) (*Finding, error) {
	f, err := b.person(ctx, id, who, reason)
	if err != nil {
		return nil, err
	}
	begun, err := b.Begun(ctx, f.ID)
	if err != nil || !begun {
		return f, err
	}
	made, err := b.made(ctx, ours, f)
	if err == nil && made {
		err = reversing(id)
	}
	return f, err
}

func reversing(id string) error {
	return &Conflict{"case", id + ": its reversal was begun and may have completed; run the day again to finish it"}
}

// person reads a case that a person is about to end.
func (b *Book) person(ctx context.Context, id, who, reason string) (*Finding, error) {
	if err := whoAndWhy(who, reason); err != nil {
		return nil, err
	}
	f, err := b.Finding(ctx, id)
	if err != nil {
		return nil, err
	}
	if f.Status == StatusEnded {
		return nil, &Conflict{"case", fmt.Sprintf("%s is ended: %s", id, f.Outcome)}
	}
	return f, nil
}

// whoAndWhy refuses what nobody could be asked about later.
func whoAndWhy(who, reason string) error {
	if who == "" {
		return &Conflict{"who", "it is empty; give your name for the audit log"}
	}
	if reason == "" {
		return &Conflict{"reason", "it is empty; give a reason for the audit log"}
	}
	return nil
}

// Reversal is a reversal that was made, or begun.
type Reversal struct {
	ID, Finding, State, Outcome string
	BegunMS, DoneMS             int64
}

// Reversals are all of them, oldest first.
func (b *Book) Reversals(ctx context.Context) ([]Reversal, error) {
	return sqlrows.Collect(ctx, b.DB, "SELECT id, finding, state, outcome, begun_ms, done_ms FROM recon_reversal ORDER BY begun_ms, id", nil, func(rows *sql.Rows, r *Reversal) error {
		return rows.Scan(&r.ID, &r.Finding, &r.State, &r.Outcome, &r.BegunMS, &r.DoneMS)
	})
}
