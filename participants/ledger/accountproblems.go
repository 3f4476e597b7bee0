package ledger

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// AccountProblems is for package branch. It maps every wallet to the way in which it differs from its definition, or to "".
func (s Slots) AccountProblems(ctx context.Context, db *sql.DB) (map[string]string, error) {
	return s.AccountProblemsIn(ctx, db, func(int) bool { return true })
}

// AccountProblemsIn is AccountProblems for the wallets of some slots.
func (s Slots) AccountProblemsIn(ctx context.Context, db *sql.DB, wanted func(slot int) bool) (_ map[string]string, err error) {
	tx, err := Wallets(s).beginRead(ctx, db)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	// An account may have lost either its rows or its definition.
	query := "SELECT id FROM {p}account"
	if s.definitions.Enabled() {
		query += " UNION ALL SELECT account FROM {p}definition"
	}
	var house, others []string
	err = sqlrows.Each(ctx, tx, s.q(query), nil, func(rows *sql.Rows) error {
		var id string
		err := rows.Scan(&id)
		if strings.HasPrefix(id, housePrefix) {
			house = append(house, id)
		} else if wanted(barrier.SlotOf(id)) {
			others = append(others, id)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	houseAccounts, problems := accountDigests{}, map[string]string{}
	err = s.compareInChunks(ctx, tx, house, func(chunk accountDigests) { maps.Copy(houseAccounts, chunk) })
	if err != nil {
		return nil, err
	}
	return problems, s.compareInChunks(ctx, tx, others, func(chunk accountDigests) {
		for id, d := range chunk {
			if d.Local {
				continue
			}
			problems[id] = d.Problem
			if passage := houseAccounts[Passage(d.want.Currency)]; d.Problem == "" && passage != nil && passage.Problem != "" {
				problems[id] = "its payments need " + passage.want.ID + ", and " + passage.Problem
			}
		}
	})
}

func (s Slots) compareInChunks(ctx context.Context, tx *sql.Tx, ids []string, visit func(accountDigests)) error {
	slices.Sort(ids)
	for some := range slices.Chunk(slices.Compact(ids), accountsPerQuery) {
		records, err := s.definitions.Many(ctx, tx, some)
		if err != nil {
			return err
		}
		in, args := s.oneOf(some)
		chunk, err := s.compareAccounts(ctx, tx, records, "WHERE id"+in, args)
		if err != nil {
			return err
		}
		visit(chunk)
	}
	return nil
}
