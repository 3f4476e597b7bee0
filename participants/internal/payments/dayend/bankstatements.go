package dayend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file reads the bank's statements and stores their lines, because a line and its posting may be days apart.

const (
	maxBankLines = 50_000
	// linesPerPart keeps a part within one transaction.
	linesPerPart = 50
)

// bankDay names the parts of a day's current statement. They are stored first, so a reissue replaces the whole day at once.
type bankDay struct {
	Digest string `json:"digest"`
	Parts  int    `json:"parts"`
	// Sums are those of the lines, by currency.
	Sums map[string]int64 `json:"sums,omitempty"`
}

// bankStatements is that work for one mapping.
type bankStatements struct {
	store   *store.Store
	mapping *channelfile.Mapping
}

func bankDayAccount(day string) string { return store.SharedAccount(store.KindBank, day) }

func (d bankDay) partAccount(n int) string {
	return store.SharedAccount(store.KindBank, fmt.Sprint(d.Digest, "-", n))
}

// refresh stores a day's statement. It changes nothing if any line is unreadable.
func (b bankStatements) refresh(ctx context.Context, day string) error {
	lines, err := b.download(ctx, compactDay(day))
	if err != nil {
		return err
	}
	head := bankDay{Digest: store.Hash(day, string(store.Encode(lines))), Sums: map[string]int64{}}
	for _, l := range lines {
		head.Sums[l.Currency] += l.Amount
	}
	for part := range slices.Chunk(lines, linesPerPart) {
		if _, err := store.Update(ctx, b.store, head.partAccount(head.Parts), func(stored *[]history.Transfer) error { *stored = part; return nil }); err != nil {
			return fmt.Errorf("store its lines: %w", err)
		}
		head.Parts++
	}
	_, err = store.Update(ctx, b.store, bankDayAccount(day), func(stored *bankDay) error { *stored = head; return nil })
	return err
}

func (b bankStatements) download(ctx context.Context, day string) (lines []history.Transfer, err error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "lockstep-bank-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	names, err := b.mapping.Fetch(ctx, day, dir, b.store.Now(), func(string) string { return "" })
	if err != nil {
		return nil, err
	}
	if parts := max(1, b.mapping.Parts); len(names) < parts {
		return nil, fmt.Errorf("the mapping's source has %d of the day's %d files: %w", len(names), parts, channel.ErrStatementNotReady)
	} else if len(names) > parts {
		return nil, fmt.Errorf("the mapping's source has %d files for the day instead of %d; remove the outdated ones", len(names), parts)
	}
	for _, name := range names {
		if lines, err = b.appendFile(lines, filepath.Join(dir, name), day); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return lines, nil
}

func (b bankStatements) appendFile(lines []history.Transfer, path, day string) (_ []history.Transfer, err error) {
	_, part, nameErr := b.mapping.DayOfCopy(filepath.Base(path))
	_, signatureErr := b.mapping.Verify(path)
	if err := errors.Join(nameErr, signatureErr); err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	totals, err := b.mapping.ReadDay(file, day, func(l *channelfile.Line) error {
		if len(lines) >= maxBankLines {
			return fmt.Errorf("it has more than %d lines", maxBankLines)
		}
		if l.Debit {
			l.Amount = -l.Amount
		}
		if hasMoved := l.State != channelfile.Failed && l.State != channelfile.Open; hasMoved {
			lines = append(lines, history.Transfer{Reference: l.Transfer, Amount: l.Amount, Currency: l.Currency, AtMS: l.TimeMS})
		}
		return nil
	}, func(bad channelfile.Bad) error {
		return fmt.Errorf("line %d is unreadable: %.300s", bad.Number, bad.Why)
	})
	if err == nil && totals.Day != "" && totals.Day != day {
		err = fmt.Errorf("it is the statement of %s", totals.Day)
	}
	return lines, errors.Join(err, totals.CheckPages(part, b.mapping.Parts))
}

// stored returns the heads of the days from one up to and including another that have a statement, by day.
func (b bankStatements) stored(ctx context.Context, from, to time.Time) (map[string]bankDay, error) {
	var days, accounts []string
	for day := from; !day.After(to); day = day.AddDate(0, 0, 1) {
		days, accounts = append(days, day.Format(time.DateOnly)), append(accounts, bankDayAccount(day.Format(time.DateOnly)))
	}
	found, err := b.store.Read(ctx, accounts...)
	if err != nil {
		return nil, err
	}
	heads := map[string]bankDay{}
	for i, a := range found {
		if a.Version == 0 {
			continue
		}
		if heads[days[i]], err = store.Decode[bankDay](a); err != nil {
			return nil, err
		}
	}
	return heads, nil
}

// lines gives each a name that survives a reissue.
func (b bankStatements) lines(ctx context.Context, day string, head bankDay) (all []history.Transfer, _ error) {
	seen := map[string]int{}
	for n := range head.Parts {
		part, _, err := store.Load[[]history.Transfer](ctx, b.store, head.partAccount(n))
		if err != nil {
			return nil, fmt.Errorf("read the bank's lines of %s: %w", day, err)
		}
		for _, l := range part {
			content := fmt.Sprint(l.Amount, " ", l.Currency, " ", l.Reference)
			seen[content]++
			l.Day, l.Name = day, fmt.Sprint(seen[content], " ", content)
			all = append(all, l)
		}
	}
	return all, nil
}
