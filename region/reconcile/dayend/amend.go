package dayend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file takes what a channel corrects of a day that was compared. What has become of the day's orders since, nobody can tell from a
// file: so each that the new one has otherwise is a case, and nothing is done by itself.

// amendMost is how many orders a new file may have otherwise: with more it is another day's, or another account's.
const amendMost = 10_000

// Amend puts a channel's new file in the place of the one that a day was compared with, and makes a case of each order that it has
// otherwise. While one stands, or has stood, its order is not reversed by itself. It gives the cases, which a dry run does not write down. An
// error that is a *Conflict says why the file cannot be taken so.
func (b *Book) Amend(ctx context.Context, m *channelfile.Mapping, path, who, reason string, dryRun bool) ([]Finding, error) {
	if err := whoAndWhy(who, reason); err != nil {
		return nil, err
	}
	was, f, err := b.replaced(ctx, m, path)
	if err != nil {
		return nil, err
	}
	bad, err := b.sorted(ctx, m, path, f)
	if err != nil {
		return nil, refused(ctx, err)
	}
	list, err := b.differ(ctx, was, f)
	if err != nil {
		return nil, err
	}
	if err := b.locate(ctx, m, of{f.Channel, f.Kind, f.Day}, []File{*f}, list); err != nil {
		return nil, err
	}
	list = append(list, badLines(f, bad, f.Digest)...)
	if dryRun {
		return list, nil
	}
	if was.Digest != "" {
		if err := b.identifyContent(m, was); err != nil {
			return nil, err
		}
	}
	// The one of the channel's own inbox has taken the old one's place there, and at the channel: comes that again, it is news. From elsewhere, or
	// where the old one is from there, or has another name, that still lies about.
	reject := filepath.Dir(path) != b.Inbox(m) || was.Name != f.Name || exists(filepath.Join(b.SharedInbox(), was.Name))
	if err := b.replace(ctx, was, f, list, reject, who, reason); err != nil {
		return list, err
	}
	b.cameRight(m, path)
	return list, nil
}

// replaced finds the file in whose place a new one comes; one without a name where it is a part that the day lacked.
func (b *Book) replaced(ctx context.Context, m *channelfile.Mapping, path string) (was, f *File, err error) {
	f = &File{Channel: m.Channel, Kind: m.Kind, Name: filepath.Base(path)}
	if m.Kind == channelfile.Funds {
		return nil, nil, &Conflict{"kind", "totals are compared only once; settle the case using the new file"}
	}
	if f.Day, f.Part, err = m.DayOfCopy(f.Name); err != nil {
		return nil, nil, &RefusedError{err}
	}
	if err := f.verify(m, path); err != nil {
		return nil, nil, refused(ctx, err)
	}
	r, err := b.run(ctx, of{f.Channel, f.Kind, f.Day})
	if err != nil {
		return nil, nil, err
	}
	was, err = b.loaded(ctx, m, f)
	switch {
	case r == nil:
		return nil, nil, &Conflict{"day", f.Day + " was not compared; remove its files (lockstep recon unload) and load the new ones"}
	case err == nil && was != nil:
		return nil, nil, &Conflict{"name", f.Name + " is what the day was compared with: nothing is to be done"}
	case err == nil:
		return &File{}, f, nil
	case was == nil || !errors.As(err, new(*Conflict)):
		return nil, nil, err
	}
	return was, f, nil
}

// differ makes cases of the orders that the new file has otherwise than the old one.
func (b *Book) differ(ctx context.Context, was, f *File) (out []Finding, err error) {
	sides := [2]*merge{{}, {}}
	for i, digest := range []string{f.Digest, was.Digest} {
		if digest == "" {
			continue
		}
		file, runs, err := openSorted(b.sortedPath(digest))
		if err != nil {
			return nil, err
		}
		defer file.Close()
		if sides[i], err = newMerge(runs...); err != nil {
			return nil, err
		}
	}
	c := comparer{of: of{f.Channel, f.Kind, f.Day}, max: amendMost, res: &Result{}}
	err = c.pairUp(ctx, sides[0], sides[1], func() {
		c.amendUnmatchable(f.Digest)
		now, before := c.t.paid(), c.o.paid()
		if alike(now, before) {
			return
		}
		x := Finding{Class: Corrected, Status: StatusOpen, Text: fmt.Sprintf("the original statement had %s; the corrected one has %s", told(before), told(now))}
		row := Row{}
		if len(now) > 0 {
			row = now[0].row()
		} else {
			row = before[0].row()
			row.Line, row.Offset = 0, 0 // of the old file
			x.Class = TakenBack
		}
		x.Key, x.Theirs = row.Key, &row
		x.identify(of{f.Channel, f.Kind, f.Day}, x.Key+keySeparator+f.Digest)
		c.res.Findings = append(c.res.Findings, x)
	})
	return c.res.Findings, err
}

// paid are the lines that say that an order is paid.
func (g *group) paid() []*record {
	paid, failed, _, again := g.standing()
	if paid == nil || takenBack(paid, failed) {
		return nil
	}
	return append([]*record{paid}, again...)
}

func alike(x, y []*record) bool {
	if len(x) != len(y) {
		return false
	}
	for i := range x {
		if x[i].amount != y[i].amount || x[i].currency != y[i].currency {
			return false
		}
	}
	return true
}

func told(lines []*record) string {
	text := "no paid line"
	for i, r := range lines {
		if i == 0 {
			text = channelfile.Money(r.amount, string(r.currency[:]))
		} else {
			text += ", and " + channelfile.Money(r.amount, string(r.currency[:]))
		}
	}
	return text
}

// replace writes the new file down in the old one's place, with its cases. The old one is rejected where it may still lie in an inbox, or the
// channel may still have it; under another name it is the channel's word once more.
func (b *Book) replace(ctx context.Context, was, f *File, list []Finding, reject bool, who, reason string) error {
	return sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		now := b.Now().UnixMilli()
		if was.Digest != "" {
			ok, err := b.Dialect.Change(ctx, tx, "DELETE FROM recon_file WHERE digest = ?", was.Digest)
			if err == nil && !ok {
				err = &Conflict{"name", was.Name + " was replaced by somebody else meanwhile"}
			}
			if err == nil && reject {
				err = b.reject(ctx, tx, was.ofItsName())
			}
			if err != nil {
				return err
			}
		}
		if err := b.insertFile(ctx, tx, f, now); err != nil {
			return err
		}
		for i := range list {
			if err := b.put(ctx, tx, &list[i], now); err != nil {
				return err
			}
		}
		return b.audit(ctx, tx, who, "amend", fmt.Sprintf("%s: %s, digest %s instead of %q, %d cases: %s", of{f.Channel, f.Kind, f.Day}, f.Name, f.Digest, was.Digest, len(list), reason))
	})
}
