package sidecar

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file keeps the values that a repair overwrites, in the repair's own transaction. The sidecar never reads them.

func createReplaced(d sqldb.Dialect) string {
	text := "text"
	if d.Dialect == barrier.MySQL {
		text = "longtext"
	}
	return `CREATE TABLE IF NOT EXISTS lockstep_replaced (participant varchar(64) NOT NULL, account varchar(128) NOT NULL, id varchar(32) NOT NULL,
		replaced_ms bigint NOT NULL, column_name varchar(64) NOT NULL, old_value ` + text + `, PRIMARY KEY (participant, account, id))`
}

func (t *table) keepReplaced(ctx context.Context, tx *sql.Tx, l *layout, c change, replaced []*field) error {
	const insert = "INSERT INTO lockstep_replaced (participant, account, id, replaced_ms, column_name, old_value) VALUES (?, ?, ?, ?, ?, ?)"
	for _, f := range replaced {
		old := f.storedValue(*c.Before)
		if old != nil {
			old = fmt.Sprint(old)
		}
		if !t.keepsReplaced {
			t.log.Warn("a repair replaces a value", "account", c.ID, "column", f.name, "old_value", old)
		} else if err := bulk.Exec(ctx, tx, l.dialect.Q(insert), l.Table, c.ID, rand.Text(), time.Now().UnixMilli(), f.name, old); err != nil {
			return fmt.Errorf("keep the old value of %s: %w", f.name, err)
		}
	}
	return nil
}

// eraseReplaced deletes a closed account's personal values.
func (t *table) eraseReplaced(ctx context.Context, tx *sql.Tx, l *layout, id string) error {
	for _, col := range l.columns {
		if !col.Personal || !t.keepsReplaced {
			continue
		}
		if err := bulk.Exec(ctx, tx, l.dialect.Q("DELETE FROM lockstep_replaced WHERE participant = ? AND account = ? AND column_name = ?"), l.Table, id, col.name); err != nil {
			return fmt.Errorf("erase the replaced values of account %q: %w", id, err)
		}
	}
	return nil
}
