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
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// VisitProblems serves package branch. It visits the accounts of some slots, each with the reason why its calls would fail, or "".
// With sample it reads at most two pages, so that a handover's check does not grow with the table.
func (s *store) VisitProblems(ctx context.Context, wanted func(slot int) bool, sample bool, visit func(id, problem string)) error {
	for after := ""; ; {
		last, err := s.visitProblems(ctx, wanted, visit, "AND id > ? ORDER BY id", after)
		if err != nil || last == "" {
			return err
		}
		if sample {
			break
		}
		after = last
	}
	var slots []string
	for slot := range barrier.SlotCount {
		if wanted(slot) {
			slots = append(slots, strconv.Itoa(slot))
		}
	}
	if len(slots) == 0 {
		return nil
	}
	_, err := s.visitProblems(ctx, wanted, visit, "AND slot IN ("+strings.Join(slots, ", ")+") ORDER BY slot")
	return err
}

// visitProblems checks one page of records. It returns the last id if the page is full.
func (s *store) visitProblems(ctx context.Context, wanted func(slot int) bool, visit func(id, problem string), clause string, args ...any) (last string, err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return "", fmt.Errorf("begin to check accounts: %w", err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	var ids []string
	intact, flagged := map[string]bool{}, map[string]record{}
	count := 0
	query := fmt.Sprintf("SELECT id, slot, record, checksum FROM lockstep_account WHERE participant = ? %s LIMIT %d", clause, accountsPerPage)
	err = sqlrows.Each(ctx, tx, s.dialect.Q(query), append([]any{s.name}, args...), func(rows *sql.Rows) error {
		var id, text string
		var slot, checksum int64
		if err := rows.Scan(&id, &slot, &text, &checksum); err != nil {
			return err
		}
		count++
		if count == accountsPerPage {
			last = id
		}
		if wanted(barrier.SlotOf(id)) {
			ids = append(ids, id)
			intact[id] = checksum == digest(id, slot, text)
			if intact[id] && strings.Contains(text, "true") { // Both formats spell Unverified and Closed so. This saves decoding the others.
				r, err := s.decodeRecord(text)
				flagged[id], intact[id] = r, err == nil
			}
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("read a page of records: %w", err)
	}
	slices.Sort(ids)
	listed, err := s.haveRows(ctx, tx, ids)
	if err != nil {
		return "", err
	}
	// Calls use Table.Read, so it decides whether a row is missing.
	unlisted := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return listed[id] })
	rows, err := s.table.readAll(ctx, tx, nil, unlisted)
	if err != nil {
		return "", err
	}
	listings, err := s.listings(ctx, tx, unlisted)
	if err != nil {
		return "", err
	}
	for _, id := range ids {
		unverified, err := s.isUnverified(ctx, tx, id, storedRecord{record: flagged[id]})
		if err != nil {
			return "", err
		}
		lacksRow := !listed[id] && rows[id] == "" && !listings[id].waits && !s.isDeleted(flagged[id], rows[id])
		if intact[id] && !unverified && !lacksRow {
			visit(id, "")
		} else {
			visit(id, "it "+errDamaged.Error())
		}
	}
	return last, nil
}
