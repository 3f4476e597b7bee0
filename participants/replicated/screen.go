package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file has the cheap checks with which the background scanner looks for edits by SQL. They name suspects, and judge nothing.

// screenedPage has the suspects among Screened accounts.
type screenedPage struct {
	idPage
	Screened int `json:"screened"`
}

// Screen serves package branch. It compares a page of the accounts of Table.Balances with their own records.
func (s *store) Screen(ctx context.Context, cursor string) (any, error) {
	var at idCursor
	if err := decodeCursor(cursor, &at); err != nil {
		return nil, err
	}
	ids, unproven, err := s.nextBalances(ctx, string(at.After))
	if err != nil {
		return nil, fmt.Errorf("read the accounts of Table.Balances: %w", err)
	}
	sums, err := s.summarize(ctx, unproven, true)
	if err != nil {
		return nil, err
	}
	page := screenedPage{Screened: len(ids)}
	for _, id := range unproven {
		if sum := sums[id]; sum != nil && (sum.Unrecorded || sum.Want != "") {
			page.IDs = append(page.IDs, id)
		}
	}
	if len(ids) == accountsPerPage {
		page.Next, err = encode(idCursor{After: []byte(ids[len(ids)-1])})
	}
	return page, err
}

// nextBalances returns a page of the accounts of Table.Balances, and those among them that still need a full comparison.
// The others have an intact record whose state is the row's text. An account that changes between the two reads is among the former.
func (s *store) nextBalances(ctx context.Context, after string) (ids, unproven []string, err error) {
	db := barrier.Reading(s.barrier.DB())
	from := s.dialect.Q(" FROM lockstep_account WHERE "+s.ownRows()+" AND id > ?") +
		fmt.Sprintf(" AND (%s\n) ORDER BY id LIMIT %d", cmp.Or(s.balances, "1 = 1"), accountsPerPage)
	if s.readEncoded == nil {
		ids, err = selectIDs(ctx, db, "SELECT id"+from, s.name, after)
		return ids, ids, err
	}
	var records []storedRecord
	err = sqlrows.Each(ctx, db, "SELECT id, slot, record, checksum"+from, []any{s.name, after}, func(rows *sql.Rows) error {
		id, stored, err := s.scanRecord(rows)
		ids, records = append(ids, id), append(records, stored)
		return err
	})
	if err != nil || len(ids) == 0 {
		return nil, nil, err
	}
	texts, err := s.readEncoded(ctx, db, ids[0], ids[len(ids)-1])
	if err != nil {
		return nil, nil, err
	}
	for i, id := range ids {
		stored := &records[i]
		if text, hasRow := texts[id]; stored.err != nil || !hasRow || !stored.hasState(text) {
			unproven = append(unproven, id)
		}
	}
	return ids, unproven, nil
}

// postgresEntryHash hashes an entry's columns, each with the next one's hash as its seed. That takes half as long as hashing them as one text.
const postgresEntryHash = `hashtextextended(gid, hashtextextended(branch_id, hashtextextended(account, hashtextextended(currency, hashtextextended(handler,
	hashtextextended(payload, hashint8extended(amount, hashint4extended(debit::int, hashint8extended(risk_epoch, hashint8extended(changed_ms, checksum))))))))))`

// PostedSums serves package branch. It covers every column, and a server returns only the sums.
func (s *store) PostedSums(ctx context.Context, db *sql.DB, fromMillis, beforeMillis int64) (map[int64]int64, error) {
	const within = "AND state = ? AND changed_ms >= ? AND changed_ms < ?"
	sums, args := map[int64]int64{}, []any{posted, fromMillis, beforeMillis}
	var columns string
	switch s.dialect.Dialect {
	case barrier.PostgreSQL:
		columns = "changed_ms / 1000, count(*) + sum(" + postgresEntryHash + " >> 24)"
	case barrier.MySQL:
		columns = "changed_ms DIV 1000, CAST(count(*) + sum(crc32(concat_ws(',', " + strings.Replace(entryColumns, "state, ", "", 1) + "))) AS SIGNED)"
	default:
		return sums, s.eachEntry(ctx, db, within, args, func(e entry) { sums[e.changedMillis/1000] += digest(e.checksum(), e.damaged) })
	}
	query := s.dialect.Q("SELECT " + columns + " FROM lockstep_entry WHERE " + s.ownRows() + " " + within + " GROUP BY 1")
	err := sqlrows.Each(ctx, db, query, append([]any{s.name}, args...), func(rows *sql.Rows) error {
		var second, sum int64
		err := rows.Scan(&second, &sum)
		sums[second] = sum
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("sum the recent entries: %w", err)
	}
	return sums, nil
}

// PostedBranches serves package branch.
func (s *store) PostedBranches(ctx context.Context, db *sql.DB, fromMillis, beforeMillis int64) (gids, branches []string, _ error) {
	const most = 100_000
	query := s.dialect.Q(fmt.Sprint("SELECT gid, branch_id FROM lockstep_entry WHERE "+s.ownRows()+" AND state = ? AND changed_ms >= ? AND changed_ms < ? LIMIT ", most))
	gids, branches = []string{}, []string{}
	err := sqlrows.Each(ctx, db, query, []any{s.name, posted, fromMillis, beforeMillis}, func(rows *sql.Rows) error {
		var gid, branch string
		err := rows.Scan(&gid, &branch)
		gids, branches = append(gids, gid), append(branches, branch)
		return err
	})
	if err != nil || len(gids) == most {
		return nil, nil, err
	}
	return gids, branches, nil
}

// ProbeAccounts serves package branch. It reads the package's tables and the author's.
func (s *store) ProbeAccounts(ctx context.Context) error {
	db := barrier.Reading(s.barrier.DB())
	_, err := selectIDs(ctx, db, "SELECT id FROM lockstep_account WHERE 1 = 0 UNION ALL SELECT account FROM lockstep_entry WHERE 1 = 0")
	switch {
	case err != nil:
	case s.projection != nil:
		_, err = s.projection.List(ctx, db, nil, 0)
	default:
		_, err = selectIDs(ctx, db, s.listed("WHERE 1 = 0"))
	}
	if err != nil {
		return fmt.Errorf("the participant cannot read its accounts: %w", err)
	}
	return nil
}
