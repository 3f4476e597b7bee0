package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file copies the postings of one account: to a replica, or to a new home that has blocked the account.

// accountContent is history.AccountPage.Content.
type accountContent struct {
	Postings []entry `json:"postings"`
	// Record is in the first page. If the account's entries do not prove it, that page is empty and the last.
	Record *record `json:"record,omitempty"`
	Fields fields  `json:"fields,omitempty"`
}

// postingPosition is history.AccountPage.Next.
type postingPosition struct {
	Millis int64 `json:"ms"`
	barrier.BranchKey
}

var beforeNewest = postingPosition{Millis: math.MaxInt64}

func decodeAccountPage(page history.AccountPage) (content accountContent, _ error) {
	if err := json.Unmarshal(page.Content, &content); err != nil {
		return content, fmt.Errorf("%w: page of account %q: %w", barrier.ErrInvalid, page.Account, err)
	}
	for _, e := range content.Postings {
		if e.Account != page.Account || e.State != posted {
			return content, fmt.Errorf("%w: branch %s of %s is not a posting of account %q", barrier.ErrInvalid, e.Branch, e.Gid, page.Account)
		}
	}
	return content, nil
}

func (s *store) readAccountPage(ctx context.Context, in history.AccountPage) (history.AccountPage, error) {
	page, after, content := history.AccountPage{Account: in.Account}, beforeNewest, accountContent{Fields: s.fields}
	if in.Next != nil {
		if err := json.Unmarshal(in.Next, &after); err != nil {
			return page, fmt.Errorf("%w: next: %w", barrier.ErrInvalid, err)
		}
	}
	var next *postingPosition
	err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if in.Next == nil {
			if content.Record, err = s.provenRecord(ctx, tx, in.Account); content.Record == nil {
				return err
			}
		}
		content.Postings, next, err = s.postingsAfter(ctx, tx, in.Account, after)
		return err
	})
	if err == nil && next != nil {
		page.Next, err = json.Marshal(next)
	}
	if err == nil {
		page.Content, err = json.Marshal(content)
	}
	return page, err
}

// provenRecord returns nil unless an account's record is intact and its entries add up to it.
func (s *store) provenRecord(ctx context.Context, tx *sql.Tx, id string) (*record, error) {
	var content pageContent
	if err := s.addRecords(ctx, tx, []string{id}, &content); err != nil {
		return nil, fmt.Errorf("read the record of account %q: %w", id, err)
	}
	return content.Records[id], nil
}

// postingsAfter returns a page of intact postings, and its end if it is full.
func (s *store) postingsAfter(ctx context.Context, tx *sql.Tx, id string, after postingPosition) (page []entry, next *postingPosition, _ error) {
	size := cmp.Or(s.accountPage, postingsPerCatchUp)
	clause := fmt.Sprintf("AND account = ? AND %s AND (changed_ms, gid, branch_id) < (?, ?, ?) ORDER BY changed_ms DESC, gid DESC, branch_id DESC LIMIT %d",
		s.accountState(posted), size)
	count := 0
	err := s.eachEntry(ctx, tx, clause, []any{id, posted, after.Millis, after.Gid, after.Branch}, func(e entry) {
		if !e.damaged {
			page = append(page, e.forCopy())
		}
		if count++; count == size {
			next = &postingPosition{e.changedMillis, e.key()}
		}
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read the postings of account %q: %w", id, err)
	}
	return page, next, nil
}

// writeAccountPage posts what is missing here. It leaves out an account that cannot take postings; the comparison names the cause.
func (s *store) writeAccountPage(ctx context.Context, in history.AccountPage) (struct{}, error) {
	content, err := decodeAccountPage(in)
	if err == nil && content.Record != nil {
		err = s.whileUnadopted(ctx, in.Account, func(ctx context.Context, tx *sql.Tx) error {
			return s.receiveRecord(ctx, tx, in.Account, content.Record)
		})
	}
	if err == nil {
		err = s.postMissing(ctx, in.Account, content.Postings)
	}
	if unusable(err) || errors.Is(err, errUnknownField) {
		err = nil
	}
	return struct{}{}, err
}

func (s *store) postMissing(ctx context.Context, id string, postings []entry) error {
	// The state may include a posting whose entry is lost, so the entries must add up. That read is long, and takes no lock.
	var proven *record
	err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if postings, _, err = s.missingHere(ctx, tx, postings); err == nil && len(postings) > 0 {
			proven, err = s.provenRecord(ctx, tx, id)
		}
		return err
	})
	if err != nil || proven == nil {
		return err
	}
	rows := make([]barrier.Row, len(postings))
	for i, e := range postings {
		rows[i] = confirmRow(e.key())
	}
	return s.whileUnadopted(ctx, id, func(ctx context.Context, tx *sql.Tx) error {
		return s.writeEnded(ctx, tx, pageContent{Entries: postings, Rows: map[int][]barrier.Row{barrier.SlotOf(id): rows}})
	})
}
