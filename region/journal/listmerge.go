package journal

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file merges the databases' listings. A cursor has, for each database, the id below which it continues, or 0 at its end.

const cursorSeparator = "_"

type listedRow struct {
	id int64
	tx *record.Tx
}

// listPage is a page of one database. A search may return a short one before the end.
type listPage struct {
	rows []listedRow
	next int64
}

// List implements engine.Journal. It fails if a database that may have a match fails.
// A cursor that no listing has returned is a *txn.Error with txn.CodeInvalid.
func (j *Journal) List(ctx context.Context, f engine.Filter, cursor string, limit int, visibleSince int64) ([]*record.Tx, string, error) {
	below, err := parseCursor(cursor, len(j.all))
	if err != nil {
		return nil, "", err
	}
	mayMatch := func(db *database) bool { return below[db.index] > 0 && (f.Slot < 0 || db.has(f.Slot)) }
	pages, err := gather(ctx, j.where(mayMatch), func(ctx context.Context, db *database) (listPage, error) {
		return db.list(ctx, f, below[db.index], limit, visibleSince)
	})
	if err != nil {
		return nil, "", err
	}
	var merged []*record.Tx
	for page := newestPage(pages); page != nil && len(merged) < limit; page = newestPage(pages) {
		merged = append(merged, page.rows[0].tx)
		page.rows = page.rows[1:]
	}
	return merged, cursorAfter(pages), nil
}

// newestPage returns the page with the next row. It returns nil at the end, and if a database must be read further to tell.
func newestPage(pages []listPage) (newest *listPage) {
	for i := range pages {
		switch page := &pages[i]; {
		case len(page.rows) == 0 && page.next > 0:
			return nil
		case len(page.rows) == 0:
		case newest == nil || page.rows[0].tx.State.DecidedAt > newest.rows[0].tx.State.DecidedAt:
			newest = page
		}
	}
	return newest
}

// cursorAfter returns the cursor that continues with the rows that are left in the pages.
func cursorAfter(pages []listPage) string {
	positions, hasMore := make([]string, len(pages)), false
	for i, page := range pages {
		if len(page.rows) > 0 {
			page.next = page.rows[0].id + 1
		}
		positions[i] = strconv.FormatInt(page.next, 10)
		hasMore = hasMore || page.next > 0
	}
	if !hasMore {
		return ""
	}
	return strings.Join(positions, cursorSeparator)
}

func parseCursor(cursor string, databases int) (below []int64, _ error) {
	if cursor == "" {
		return slices.Repeat([]int64{math.MaxInt64}, databases), nil
	}
	positions := strings.Split(cursor, cursorSeparator)
	for _, position := range positions {
		id, err := strconv.ParseInt(position, 10, 64)
		if err != nil || id < 0 {
			return nil, &txn.Error{Code: txn.CodeInvalid, Text: fmt.Sprintf("position %.200q is none that a listing gave", cursor)}
		}
		if len(positions) != databases {
			const text = "position %.200q is none that a listing gave for this number of journal databases; restart the listing"
			return nil, &txn.Error{Code: txn.CodeInvalid, Text: fmt.Sprintf(text, cursor)}
		}
		below = append(below, id)
	}
	return below, nil
}
