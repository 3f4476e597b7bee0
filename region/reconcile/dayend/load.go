package dayend

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// File is a channel's file that was loaded.
type File struct {
	Digest  string
	Channel string
	Kind    channelfile.Kind
	Day     string
	Part    int
	Name    string
	Lines   int64
	Bad     int64
	Sum     int64 // minor units
	CutMS   int64
	// Opening and Closing are the balances that a statement names, in minor units; nil where it names none.
	Opening, Closing *int64
	// Again says that this very file was loaded before: nothing was changed.
	Again bool

	content string // its hash; Digest is another one of some files
}

// RefusedError says what is wrong with a file: nothing of it was taken, and the same file is refused again.
type RefusedError struct{ err error }

func (e *RefusedError) Error() string { return e.err.Error() }
func (e *RefusedError) Unwrap() error { return e.err }

// refused is err as one of the file, unless it is of the machine: a file that could not be read to its end may be right.
func refused(ctx context.Context, err error) error {
	if of := (*fs.PathError)(nil); err == nil || ctx.Err() != nil || errors.As(err, &of) {
		return err
	}
	return &RefusedError{err}
}

// Load takes a file whole, once: its signature and control totals are right, its lines are sorted on disk, its bad lines are
// cases; all that or nothing. The same file again changes nothing, nor does one that was fetched and says the same. Another file for the same day
// and part is a *Conflict, and so is one of a day that was passed over; a *RefusedError says what is wrong with a file, such as that its day has
// not ended.
func (b *Book) Load(ctx context.Context, m *channelfile.Mapping, path string) (*File, error) {
	f := &File{Channel: m.Channel, Kind: m.Kind, Name: filepath.Base(path)}
	var err error
	if f.Day, f.Part, err = m.DayOfCopy(f.Name); errors.As(err, new(*channelfile.MorePartsError)) {
		return nil, err // it is right, and stays where it is: the mapping has to change
	} else if err != nil {
		return nil, &RefusedError{err}
	}
	if err := f.verify(m, path); err != nil {
		return nil, refused(ctx, err)
	}
	has, err := b.loaded(ctx, m, f)
	if has != nil && err != nil && b.madeAnew(ctx, m, path, b.filePath(has.Digest)) {
		b.cameRight(m, path)
		return has, nil
	}
	if err != nil {
		return nil, err
	}
	if has != nil && exists(b.sortedPath(f.Digest)) && exists(b.filePath(f.Digest)) {
		return has, nil
	}
	if has == nil {
		if err := b.passed(ctx, f); err != nil {
			return nil, err
		}
	}
	bad, err := b.sorted(ctx, m, path, f)
	if err != nil {
		return nil, refused(ctx, err)
	}
	if has != nil { // its sorted lines were lost; they are what they were
		return has, nil
	}
	if err := b.enter(ctx, f, bad); err != nil {
		return f, err
	}
	b.cameRight(m, path)
	return f, nil
}

func (f *File) verify(m *channelfile.Mapping, path string) (err error) {
	f.content, err = m.Verify(path)
	f.Digest = f.content
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (b *Book) sortedPath(digest string) string { return filepath.Join(b.Dir, "sorted", digest) }
func (b *Book) filePath(digest string) string   { return filepath.Join(b.Dir, "files", digest) }

const fileColumns = "digest, channel, kind, day, part, name, line_count, bad_count, amount_sum, cut_ms, opening, closing"

func (f *File) scan(row interface{ Scan(...any) error }) error {
	return row.Scan(&f.Digest, &f.Channel, &f.Kind, &f.Day, &f.Part, &f.Name, &f.Lines, &f.Bad, &f.Sum, &f.CutMS, &f.Opening, &f.Closing)
}

// loaded gives the file if it was loaded, or a *Conflict with the one that stands in its place.
func (b *Book) loaded(ctx context.Context, m *channelfile.Mapping, f *File) (*File, error) {
	has := &File{Again: true}
	err := has.scan(b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT "+fileColumns+" FROM recon_file WHERE channel = ? AND kind = ? AND day = ? AND part = ?"), f.Channel, string(f.Kind), f.Day, f.Part))
	if err == nil && (has.Digest == f.Digest || has.Digest == f.ofItsDay()) {
		f.Digest = has.Digest
		return has, nil
	}
	if err == nil {
		return has, &Conflict{"name", fmt.Sprintf("%s: part %d of %s %s of day %s is loaded already, as %s with the digest %.12s; this file has %.12s. Nothing was changed. Ask the channel which file is correct. "+
			"If it is this one, use lockstep recon unload before the day is compared, or lockstep recon amend afterwards", f.Name, f.Part, f.Channel, f.Kind, f.Day, has.Name, has.Digest, f.Digest)}
	}
	if !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	err = has.scan(b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT "+fileColumns+" FROM recon_file WHERE digest = ?"), f.Digest))
	if err == nil && (has.Lines == 0 && has.Bad == 0 || m.Kind == channelfile.Funds && !m.Says("day")) {
		f.Digest = f.ofItsDay()
		return nil, nil
	}
	if err == nil {
		return nil, &Conflict{"name", fmt.Sprintf("%s: an identical file was loaded as %s, for part %d of %s %s of day %s; the channel sent a day twice", f.Name, has.Name, has.Part, has.Channel, has.Kind, has.Day)}
	}
	if errors.Is(err, sql.ErrNoRows) {
		err = nil
	}
	return nil, err
}

// ofItsDay is the identity of a file without a line, or of sums: where its frame does not name the day, those of two days may be the same
// to the byte.
func (f *File) ofItsDay() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %s %s %d", f.content, f.Channel, f.Kind, f.Day, f.Part))
	return hex.EncodeToString(sum[:])
}

// ofItsName is the identity of what a file says under its name.
func (f *File) ofItsName() string {
	sum := sha256.Sum256([]byte(f.ofItsDay() + " " + f.Name))
	return hex.EncodeToString(sum[:])
}

// sorted reads the file, sorts its lines on disk, and keeps the file for its lines to be shown.
func (b *Book) sorted(ctx context.Context, m *channelfile.Mapping, path string, f *File) (bad []channelfile.Bad, err error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	s, err := newSorter(b.sortedPath(f.Digest))
	if err != nil {
		return nil, err
	}
	row, sum := Row{Part: f.Part}, sha256.New()
	totals, err := m.ReadDay(io.TeeReader(in, sum), f.Day, func(l *channelfile.Line) error {
		if l.Number%65536 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if b.OpaqueReferences {
			l.Payment = EscapeReference(l.Payment)
		}
		rowOf(m.Kind, l, &row)
		return s.add(&row)
	}, func(x channelfile.Bad) error {
		x.Text, x.Why = clip(x.Text, 2000), clip(x.Why, 1000)
		bad = append(bad, x)
		return nil
	})
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != f.content {
		s.abandon()
		return nil, &fs.PathError{Op: "read", Path: path, Err: errors.New("it was changed meanwhile; load it again")}
	}
	if err == nil && totals.Day != "" && totals.Day != f.Day {
		err = fmt.Errorf("day: the file says %s and its name %s", totals.Day, f.Day)
	}
	if err == nil {
		err = totals.CheckPages(f.Part, m.Parts)
	}
	cut, cerr := m.CutOf(f.Day)
	if err = errors.Join(err, cerr); err != nil {
		s.abandon()
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	f.Opening, f.Closing = totals.Opening, totals.Closing
	f.Lines, f.Bad, f.Sum, f.CutMS = totals.Lines, totals.Bad, totals.Sum, cut.UnixMilli()
	if totals.CutMS != 0 {
		if d := time.UnixMilli(totals.CutMS).Sub(cut).Abs(); d > channelfile.CutMost {
			s.abandon()
			return nil, fmt.Errorf("%s: cut: the file says %s, %s from the mapping's day_cut; it is another day's", f.Name, time.UnixMilli(totals.CutMS).UTC().Format(time.RFC3339), d)
		}
		f.CutMS = totals.CutMS
	}
	if end := time.UnixMilli(f.CutMS); b.Now().Before(end) {
		s.abandon()
		return nil, fmt.Errorf("%s: day: it ends at %s, so this file is incomplete; download it again after that time", f.Name, end.UTC().Format(time.RFC3339))
	}
	kept, fetched := b.filePath(f.Digest), filepath.Dir(path) == b.Inbox(m)
	err = keep(path, kept, fetched)
	if err == nil && m.Signature.Type != "none" {
		err = keep(path+channelfile.SignatureSuffix, kept+channelfile.SignatureSuffix, fetched)
	}
	if err != nil {
		s.abandon()
		return nil, err
	}
	return bad, s.finish()
}

// rowOf is a line as it is compared.
func rowOf(kind channelfile.Kind, l *channelfile.Line, r *Row) {
	r.Amount, r.Currency, r.State, r.AtMS, r.Line, r.Offset = l.Amount, l.Currency, l.State, l.TimeMS, l.Number, l.Offset
	r.lineType, r.Outgoing = l.Type, l.Debit
	switch kind {
	case channelfile.Business:
		switch {
		case l.Payment != "":
			r.Key = l.Payment
		case l.Merchant != "" && l.OrderNo != "":
			r.Key = payment.PaymentID(l.Merchant, l.OrderNo)
		default:
			r.Key = noReference
		}
		if l.Refund != "" {
			r.Key += "/" + l.Refund
		}
		if l.Returned {
			r.Amount = -l.Amount
		}
	case channelfile.Funds:
		r.Key, r.State, r.Count = SumKey(l.Currency, l.Merchant), channelfile.Paid, l.Count
	case channelfile.Bill:
		r.Key, r.State = EntryKey(l.Account, cmp.Or(l.Transfer, noReference), l.Debit), channelfile.Paid
	}
}

// keep copies a file with its time. One that nobody writes to any more can be linked, which costs nothing: fetched ones are replaced whole.
func keep(from, to string, link bool) error {
	if exists(to) || link && os.Link(from, to) == nil {
		return nil
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.CreateTemp(filepath.Dir(to), ".keeping-*")
	if err != nil {
		return err
	}
	defer os.Remove(out.Name())
	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		return err
	}
	if st, err := in.Stat(); err != nil {
		return err
	} else if err := os.Chtimes(out.Name(), st.ModTime(), st.ModTime()); err != nil {
		return err
	}
	return os.Rename(out.Name(), to)
}

// instead puts a kept file in the place of another one.
func instead(kept, to string) error {
	if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return keep(kept, to, true)
}

// enter writes the file and its bad lines down, in one transaction: from here on it is loaded.
func (b *Book) enter(ctx context.Context, f *File, bad []channelfile.Bad) error {
	return sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		now := b.Now().UnixMilli()
		if err := b.insertFile(ctx, tx, f, now); err != nil {
			return err
		}
		for _, fd := range badLines(f, bad, "") {
			if err := b.put(ctx, tx, &fd, now); err != nil {
				return err
			}
		}
		return b.audit(ctx, tx, "lockstep recon", "load", fmt.Sprintf("%s: %s, %d lines, %d bad, digest %s", of{f.Channel, f.Kind, f.Day}, f.Name, f.Lines, f.Bad, f.Digest))
	})
}

func (b *Book) insertFile(ctx context.Context, tx *sql.Tx, f *File, now int64) error {
	// A person who loads what was rejected has changed their mind.
	if _, err := tx.ExecContext(ctx, b.Dialect.Q("DELETE FROM recon_rejected WHERE digest IN (?, ?)"), f.ofItsDay(), f.ofItsName()); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, b.Dialect.Q("INSERT INTO recon_file ("+fileColumns+", loaded_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"),
		f.Digest, f.Channel, string(f.Kind), f.Day, f.Part, clip(f.Name, 255), f.Lines, f.Bad, f.Sum, f.CutMS, f.Opening, f.Closing, now)
	return err
}

// badLines are the cases of a file's bad lines. In one that takes another's place a line of the same number is another line.
func badLines(f *File, bad []channelfile.Bad, instead string) (out []Finding) {
	seen := map[string]bool{}
	for _, x := range bad {
		fd := Finding{Class: BadLine, Status: StatusOpen, Line: x.Number, Raw: clip(x.Text, 2000), File: f.Name, Text: x.Why, Part: f.Part}
		fd.identify(of{f.Channel, f.Kind, f.Day}, fmt.Sprint(instead, f.Part, ":", x.Number))
		if seen[fd.ID] { // an XML file may have several entries on one line
			fd.identify(of{f.Channel, f.Kind, f.Day}, fmt.Sprint(instead, f.Part, ":", x.Number, ":", len(out)))
		}
		seen[fd.ID] = true
		out = append(out, fd)
	}
	return out
}

// Files are the loaded files of a day, by part.
func (b *Book) Files(ctx context.Context, channel string, kind channelfile.Kind, day string) ([]File, error) {
	return b.files(ctx, "channel = ? AND kind = ? AND day = ? ORDER BY part", channel, string(kind), day)
}

func (b *Book) files(ctx context.Context, where string, args ...any) ([]File, error) {
	return sqlrows.Collect(ctx, b.DB, b.Dialect.Q("SELECT "+fileColumns+" FROM recon_file WHERE "+where), args, func(rows *sql.Rows, f *File) error {
		return f.scan(rows)
	})
}
