package sidecar

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file serves GET /balances, for lockstep-participants check and the chaos suite.

const maxBalances = 10_000

// balances lists this region's counters, in their smallest units. The first is the balance.
func (s *Sidecar) balances(r *http.Request) (any, error) {
	if err := storecheck.UnlessUnconfirmed(s.participant.Barrier().CheckStore(r.Context())); err != nil {
		return nil, err
	}
	rows, err := s.table.completedRows(r.Context())
	if err != nil {
		return nil, err
	}
	all := map[string]int64{}
	counters := slices.DeleteFunc(slices.Clone(s.config.columns), func(col *column) bool { return !col.isCounter() })
	for id, row := range rows {
		all[id] = 0
		for i, col := range counters {
			if i == 0 {
				all[id] = row.Columns[col.key]
			} else {
				all[id+":"+col.name] = row.Columns[col.key]
			}
		}
	}
	return map[string]any{"balances": all}, nil
}

// completedRows reads one snapshot.
func (t *table) completedRows(ctx context.Context) (_ map[string]state, err error) {
	l := t.layout.Load()
	tx, err := l.dialect.BeginRead(ctx, t.db)
	if err != nil {
		return nil, fmt.Errorf("begin to read %q: %w", l.Table, err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	rows := map[string]state{}
	err = l.scan(ctx, tx, fmt.Sprint(" LIMIT ", maxBalances+1), nil, func(id string, row state) error {
		rows[id] = row
		return nil
	})
	if len(rows) > maxBalances {
		return nil, problem(http.StatusConflict, "the table has more than %d rows; query it with SQL instead", maxBalances)
	}
	for after, isFirst := "", true; err == nil && (isFirst || after != ""); isFirst = false {
		var page recordPage
		page, after, err = l.records().Page(ctx, tx, after)
		for _, a := range page {
			if row, exists := rows[a.ID]; exists {
				rows[a.ID] = t.Complete(a.ID, row, a.Current)
			}
		}
	}
	return rows, err
}
