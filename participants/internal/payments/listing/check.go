package listing

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/jobs"
)

// This file adds the rows that are missing, because an older release wrote their accounts or SQL has changed them.
//
// A walk visits every account. The first one is the backfill, and lists wait for it. Later ones take one page for each check.
// An older release may also run beside this one, or after a rollback, so each check visits the accounts that were posted to since the last.
// The progress is a row of the table itself: emptying the table starts a new backfill.

const (
	// CheckEvery is the pause between checks.
	CheckEvery = 10 * time.Second
	// committedAfter is the age at which a posting has committed, whatever its process's clock says.
	committedAfter = time.Minute
	walkPage       = 500
	// busyRest is how many times as long as a page took the backfill rests while payments are written.
	busyRest = 4
	// readyWait is how long a list helps the first check before it gives up.
	readyWait = 3 * time.Second
)

// ErrNotReady means that a list would be incomplete.
var ErrNotReady = errors.New("the index of the lists is not ready")

// progress is stored under the key (0, 0), which no item has. Concurrent checks may replace it with an older one, which only repeats work.
type progress struct {
	// postedMS is the time before which all postings are checked, and walked the last account of the current walk.
	postedMS int64
	walked   string
	filled   bool
}

// The classes of the progress row. No query selects them.
const (
	classFilling = -1
	classFilled  = -2
)

func (p progress) class() int64 {
	if p.filled {
		return classFilled
	}
	return classFilling
}

func (p progress) columns() []any {
	return []any{int64(0), int64(0), p.postedMS, p.class(), int64(-1), int64(-1), p.walked}
}

// FilledRow returns the progress row of a table that has the Rows of all postings before a time.
func FilledRow(postedMS int64) []any { return progress{postedMS: postedMS, filled: true}.columns() }

func committedMS() int64 { return time.Now().Add(-committedAfter).UnixMilli() }

func (x *Index) readProgress(ctx context.Context) (p progress, _ error) {
	var class int64
	query := "SELECT at_ms, account, class FROM " + x.table.Name + " WHERE bucket = 0 AND tie = 0"
	switch err := barrier.Reading(x.db).QueryRowContext(ctx, query).Scan(&p.postedMS, &p.walked, &class); {
	case errors.Is(err, sql.ErrNoRows), err == nil && p.postedMS > time.Now().Add(time.Hour).UnixMilli():
		return progress{postedMS: committedMS()}, nil // The backfill covers the earlier postings.
	case err != nil:
		return p, fmt.Errorf("read the progress of %s: %w", x.table.Name, err)
	}
	p.filled = class == classFilled
	return p, nil
}

// writeProgress replaces only the progress that was read, so that it cannot declare a table filled that was emptied meanwhile.
func (x *Index) writeProgress(ctx context.Context, before, p progress) error {
	return x.dialect.InLimitedTx(ctx, x.db, func(tx *sql.Tx) error {
		if !before.filled && before.walked == "" {
			return x.table.Upsert(ctx, tx, [][]any{p.columns()})
		}
		_, err := x.dialect.Change(ctx, tx, "UPDATE "+x.table.Name+" SET at_ms = ?, account = ?, class = ? WHERE bucket = 0 AND tie = 0 AND account = ? AND class = ?",
			p.postedMS, p.walked, p.class(), before.walked, before.class())
		return err
	})
}

// ready returns ErrNotReady until the table has the items of all accounts.
func (x *Index) ready(ctx context.Context) error {
	if x.denied != nil {
		return x.denied
	}
	if p, err := x.readProgress(ctx); err != nil || p.filled && x.caughtUp.Load() {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	err := x.Check(limited)
	if err != nil && limited.Err() != nil {
		return fmt.Errorf("%w: table %s is being filled from the stored payments; repeat the request later", ErrNotReady, x.table.Name)
	}
	return err
}

// Check completes the backfill, and then takes one step of the continuous checks. Call it every CheckEvery.
func (x *Index) Check(ctx context.Context) error {
	if x.denied != nil {
		return nil // Open has reported it.
	}
	select {
	case x.checking <- struct{}{}:
		defer func() { <-x.checking }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for filled := false; !filled; {
		var err error
		if filled, err = x.walk(ctx); err != nil {
			return err
		}
	}
	return x.follow(ctx)
}

// walk checks the next page of accounts, and reports whether the backfill is complete.
func (x *Index) walk(ctx context.Context) (filled bool, _ error) {
	began := time.Now()
	before, err := x.readProgress(ctx)
	if err != nil {
		return false, err
	}
	var accounts []string
	query := x.dialect.Q(fmt.Sprint("SELECT id FROM ", x.source.Table.Name, " WHERE id > ? ORDER BY id LIMIT ", walkPage))
	err = x.inSnapshot(ctx, func(tx *sql.Tx) error {
		return bulk.EachRow(ctx, tx, query, []any{before.walked}, func(rows *sql.Rows) error {
			accounts = append(accounts, "")
			return rows.Scan(&accounts[len(accounts)-1])
		})
	})
	if err != nil {
		return false, fmt.Errorf("list the accounts of %s: %w", x.source.Table.Name, err)
	}
	p := progress{postedMS: before.postedMS, filled: true}
	if len(accounts) == walkPage {
		p.walked, p.filled = accounts[walkPage-1], before.filled
	}
	if err := x.repair(ctx, accounts); err != nil {
		return false, err
	}
	if p != before {
		err = x.writeProgress(ctx, before, p)
	}
	if err != nil || p.filled {
		return p.filled, err
	}
	x.caughtUp.Store(false)
	jobs.Progress(ctx)
	select {
	case <-time.After(x.restAfter(time.Since(began))):
		return false, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

// restAfter returns the pause after a page of the backfill. It is longer if items were written since the previous page.
func (x *Index) restAfter(took time.Duration) time.Duration {
	if x.written.Swap(false) {
		return busyRest * took
	}
	return took
}

// follow checks the accounts that were posted to. A process's first check includes the recent postings, which an older release
// may have made just before it stopped.
func (x *Index) follow(ctx context.Context) error {
	p, err := x.readProgress(ctx)
	if err != nil {
		return err
	}
	committed := committedMS()
	end := committed
	if !x.caughtUp.Load() {
		end = time.Now().UnixMilli() + 1
	}
	for fromMS := p.postedMS; fromMS < end; {
		var accounts []string
		if accounts, fromMS, err = x.source.PostedTo(ctx, fromMS, end); err != nil {
			return err
		}
		before := p
		p.postedMS = min(fromMS, committed)
		if err := x.repair(ctx, accounts); err != nil {
			return err
		}
		if len(accounts) > 0 && p != before { // An idle service writes nothing.
			if err := x.writeProgress(ctx, before, p); err != nil {
				return err
			}
		} else {
			p = before
		}
	}
	x.caughtUp.Store(true)
	return nil
}

// Repair checks some accounts without waiting for the walk.
func (x *Index) Repair(ctx context.Context, accounts []string) error {
	if x.denied != nil {
		return nil // Open has reported it.
	}
	for page := range slices.Chunk(accounts, walkPage) {
		if err := x.repair(ctx, page); err != nil {
			return err
		}
		jobs.Progress(ctx)
	}
	return nil
}

// repair compares accounts and their rows in one snapshot. It changes a row only if that is still as it was seen,
// because a concurrent write of the account has the newer one.
func (x *Index) repair(ctx context.Context, accounts []string) error {
	accounts = slices.DeleteFunc(accounts, func(account string) bool { return !x.source.Listed(account) })
	if len(accounts) == 0 {
		return nil
	}
	var wanted []row
	var stored map[[2]int64]row
	err := x.inSnapshot(ctx, func(tx *sql.Tx) error {
		items, err := x.derive(ctx, tx, accounts, func(err error) error {
			x.log.Warn("an account cannot be listed until it is repaired", "err", err)
			return nil
		})
		if err != nil {
			return err
		}
		wanted = rowsOf(items)
		stored, err = x.storedRows(ctx, tx, wanted)
		return err
	})
	wanted = slices.DeleteFunc(wanted, func(r row) bool { return stored[[2]int64{r.bucket(), r.Tie}] == r })
	if err != nil || len(wanted) == 0 {
		return err
	}
	update := "UPDATE " + x.table.Name + " SET at_ms = ?, class = ?, by_merchant = ?, by_buyer = ?, account = ? WHERE bucket = ? AND tie = ? AND class = ? AND by_buyer = ?"
	return x.dialect.InLimitedTx(ctx, x.db, func(tx *sql.Tx) error {
		var missing [][]any
		for _, r := range wanted {
			old, exists := stored[[2]int64{r.bucket(), r.Tie}]
			if !exists {
				missing = append(missing, r.columns())
			} else if _, err := x.dialect.Change(ctx, tx, update, r.AtMS, r.class, r.byMerchant, r.byBuyer, r.account, r.bucket(), r.Tie, old.class, old.byBuyer); err != nil {
				return fmt.Errorf("correct a row of %s: %w", x.table.Name, err)
			}
		}
		_, err := x.table.InsertNew(ctx, tx, missing)
		return err
	})
}

// storedRows returns the rows in the buckets of others, by primary key.
func (x *Index) storedRows(ctx context.Context, tx *sql.Tx, wanted []row) (map[[2]int64]row, error) {
	buckets, stored := make([]int64, len(wanted)), map[[2]int64]row{}
	for i, r := range wanted {
		buckets[i] = r.bucket()
	}
	query := "SELECT " + columns + " FROM " + x.table.Name + " WHERE bucket " + bulk.Keys
	err := bulk.Select(ctx, tx, x.table, query, nil, slices.Compact(buckets), func(rows *sql.Rows) error {
		var bucket int64
		var r row
		err := rows.Scan(&bucket, &r.Tie, &r.AtMS, &r.class, &r.byMerchant, &r.byBuyer, &r.account)
		stored[[2]int64{bucket, r.Tie}] = r
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", x.table.Name, err)
	}
	return stored, nil
}
