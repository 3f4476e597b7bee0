package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file adds the postings of format 4 to the pages of a catch-up. They have no barrier row, so they are paged by their time.
//
// A wrong clock can make a page miss a posting. The digests then differ, and the catch-up goes further back; see catchup.go.

const (
	// timeMark starts an anchor that has a cursor's time before the barrier's own anchor. No op starts with it.
	timeMark = "~"
	// postingsPerCatchUp is the size of a page.
	postingsPerCatchUp = 2000
	// maxCountedWindow is the largest window whose start is looked up. A larger one has all postings.
	maxCountedWindow = 1 << 20
)

// cutTimes returns a read with the barrier's own cursors, and the earliest of their times. A cursor without a time has 0.
func cutTimes(read history.Read) (_ history.Read, fromMillis int64) {
	read.After = slices.Clone(read.After)
	for i := range read.After {
		var millis int64
		if rest, timed := strings.CutPrefix(read.After[i].Anchor, timeMark); timed {
			var text string
			text, read.After[i].Anchor, _ = strings.Cut(rest, " ")
			millis, _ = strconv.ParseInt(text, 10, 64) // An altered time only moves the start.
		}
		if i == 0 || millis < fromMillis {
			fromMillis = millis
		}
	}
	return read, fromMillis
}

// addRecentPostings adds a confirm for each posting from a time on, and extends the page's cursor by the time at which the next page starts.
// nowMillis is from before the page's mark. A call of its slots that commits after the snapshot has begun later.
func (s *store) addRecentPostings(ctx context.Context, tx *sql.Tx, read history.Read, fromMillis, nowMillis int64, page *history.Page, bySlot map[int][]barrier.Row) error {
	next := nowMillis
	if read.Window > 0 {
		start, err := s.windowStart(ctx, tx, read.Window)
		if err != nil {
			return err
		}
		if !read.Rewind {
			start = max(start, fromMillis)
		}
		listed, wanted := map[barrier.BranchKey]bool{}, map[int]bool{}
		for _, slot := range read.Slots {
			wanted[slot] = true
			for _, r := range bySlot[slot] {
				listed[r.Key()] = listed[r.Key()] || r.Op == barrier.OpConfirm
			}
		}
		end, err := s.eachPosting(ctx, tx, start, allPostings, postingsPerCatchUp, func(k barrier.BranchKey, account string) {
			if slot := barrier.SlotOf(account); wanted[slot] && !listed[k] {
				listed[k] = true
				bySlot[slot] = append(bySlot[slot], confirmRow(k))
			}
		})
		if err != nil {
			return err
		}
		if end != allPostings {
			next = end
			page.Last = false
		}
	}
	page.Through.Anchor = timeMark + strconv.FormatInt(next, 10) + " " + page.Through.Anchor
	return nil
}

func confirmRow(k barrier.BranchKey) barrier.Row {
	return barrier.Row{TransType: "tcc", Gid: k.Gid, BranchID: k.Branch, Op: barrier.OpConfirm, BarrierID: "01", Reason: barrier.OpConfirm}
}

// windowStart returns the time of the oldest of the newest postings, or 0 if there are fewer.
func (s *store) windowStart(ctx context.Context, tx *sql.Tx, postings int64) (millis int64, _ error) {
	if postings > maxCountedWindow {
		return 0, nil
	}
	query := "SELECT changed_ms FROM lockstep_entry WHERE " + s.ownRows() + " AND state = ? ORDER BY changed_ms DESC LIMIT 1 OFFSET " + strconv.FormatInt(postings-1, 10)
	if err := tx.QueryRowContext(ctx, s.dialect.Q(query), s.name, posted).Scan(&millis); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("find the start of the newest %d postings: %w", postings, err)
	}
	return millis, nil
}
