package journal

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file copies tables for Split, also between kinds of databases.

type splitTable struct{ name, key, columns string }

// splitTables has every table but the versions and the search index, which the coordinators rebuild.
var splitTables = []splitTable{
	{"lockstep_journal", "id", "id, body, " + columns},
	{"lockstep_event", "origin, slot, seq", "origin, slot, seq, kind, epoch, chain, gid, body"},
	{"lockstep_watermark", "origin, slot", "origin, slot, epoch, seq, chain, stopped, updated_at, frozen, bounded"},
	{"lockstep_applied", "origin, slot", "origin, slot, seq"},
	{"lockstep_published", "origin, slot", "origin, slot, seq, chain"},
	{"lockstep_ack", "slot, origin, peer", "slot, origin, peer, seq"},
	{"lockstep_cut", cutKey, "origin, slot, epoch, seq, chain, at"},
	{"lockstep_divergence", "id", "id, origin, slot, seq, at, reason, event, epoch, gid, seal, settled, settled_at"},
	{"lockstep_offset", "origin, part", "origin, part, next_offset"},
}

// rowsOf returns the condition for a target's rows. Every target gets the Kafka offsets and the batch counters, so the
// receipts in etcd stay valid. The outer ranges are open, so that a damaged row is not dropped.
func (t splitTable) rowsOf(target *database) string {
	first, last := slot.ShardRange(target.index, target.count)
	switch {
	case t.name == "lockstep_offset":
		return fmt.Sprintf("origin <> %d OR part IN (%d, %d)", identityOrigin, partPaired, partSeeding)
	case first == 0:
		return fmt.Sprintf("slot <= %d", last)
	case last == slot.Count-1:
		return fmt.Sprintf("slot >= %d", first)
	}
	return fmt.Sprintf("slot BETWEEN %d AND %d", first, last)
}

// copy inserts the rows that the target lacks, reads all of them back, and returns their number.
func (t splitTable) copy(ctx context.Context, source, target *database) (uint64, error) {
	var page [][]any
	pageBytes := 0
	flush := func() error {
		rows := page
		page, pageBytes = nil, 0
		return target.noteAnd(ctx, t.name+" ("+t.columns+")", t.key, "", rows, func(tx *sql.Tx) error {
			parts, err := target.identityParts(ctx, tx, "lockstep_offset")
			if err == nil && parts[partCopying] == 0 {
				return errors.New("another run has completed the split")
			}
			return err
		})
	}
	want, err := t.read(ctx, source, t.name+retiredSuffix, t.rowsOf(target), func(row []any, size int) error {
		page = append(page, row)
		if pageBytes += size; len(page) < statementRows && pageBytes < statementBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if err != nil {
		return 0, err
	}
	got, err := t.read(ctx, target, t.name, t.rowsOf(target), func([]any, int) error { return nil })
	if err == nil && got != want {
		err = fmt.Errorf("its %d rows differ from the source's %d; replace this database with an empty one", got.Count, want.Count)
	}
	return want.Count, err
}

// read visits rows, and returns the sum of their fingerprints.
func (t splitTable) read(ctx context.Context, db *database, table, condition string, visit func(row []any, size int) error) (sum Sum, err error) {
	names := strings.Split(t.columns, ", ")
	cells, into := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range cells {
		into[i] = &cells[i]
	}
	err = db.eachRow(ctx, "SELECT "+t.columns+" FROM "+table+" WHERE "+condition, nil, func(rows *sql.Rows) (err error) {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		row := make([]any, len(cells))
		var content []byte
		for i, cell := range cells {
			if row[i], err = t.valueOf(names[i], cell); err != nil {
				return fmt.Errorf("column %s: %w", names[i], err)
			}
			content = append(binary.AppendUvarint(content, uint64(len(cell.String))), cell.String...)
		}
		hash := sha256.Sum256(content)
		sum.Add(Print(hash[:]))
		return visit(row, len(content))
	})
	return sum, err
}

// valueOf gives a cell the Go type that every driver accepts for its column.
func (t splitTable) valueOf(column string, cell sql.NullString) (any, error) {
	switch {
	case !cell.Valid:
		return nil, nil
	case slices.Contains([]string{"stopped", "reason", "settled"}, column):
		return cell.String, nil
	case slices.Contains([]string{"gid", "closed", "progress", "event"}, column), strings.HasSuffix(column, "chain"), column == "body" && t.name == "lockstep_event":
		return []byte(cell.String), nil
	}
	return strconv.ParseInt(cell.String, 10, 64)
}
