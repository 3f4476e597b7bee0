package journal

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// The search index has one Bloom filter for each block of journal rows. It is written in the background, so an append costs
// nothing extra. It is only a hint: a search reads every row that no filter covers. The table is therefore not a migration,
// older releases ignore it, and it may be dropped at any time.
const (
	blockRows       = 1024
	bloomTermBytes  = 2
	bloomHashes     = 8
	bloomVersion    = 1
	purposeBloom    = "search index"
	blocksPerUpdate = 256
	// backlogRest is how many times as long as a block of older rows took the update rests after it.
	backlogRest = 19
)

// bloom is a Bloom filter. Its hashing is part of the stored format.
type bloom []byte

func (b bloom) bits(term string) (bits [bloomHashes]int) {
	sum := sha256.Sum256([]byte(term))
	for i := range bits {
		bits[i] = int(binary.BigEndian.Uint32(sum[4*i:]) % uint32(8*len(b)))
	}
	return bits
}

func newBloom(terms map[string]bool) bloom {
	b := make(bloom, 8+bloomTermBytes*len(terms))
	for term := range terms {
		for _, bit := range b.bits(term) {
			b[bit/8] |= 1 << (bit % 8)
		}
	}
	return b
}

// lacks reports whether no row of the block has the term. An empty filter excludes nothing.
func (b bloom) lacks(term string) bool {
	if len(b) == 0 || term == "" {
		return false
	}
	bits := b.bits(term)
	return slices.ContainsFunc(bits[:], func(bit int) bool { return b[bit/8]&(1<<(bit%8)) == 0 })
}

// CreateSearchIndex creates the index's table if it is missing.
func (j *database) CreateSearchIndex(ctx context.Context) error {
	_, err := j.maxOf(ctx, "last_id", "lockstep_search")
	if err != nil && j.d.noTable(err) {
		blob := map[string]string{"sqlite": "BLOB", "postgres": "bytea", "mysql": "LONGBLOB"}[j.d.name]
		err = j.d.locked(ctx, j.write, func(q querier) error {
			_, err := q.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS lockstep_search (last_id BIGINT PRIMARY KEY, first_id BIGINT NOT NULL, last_gid "+blob+" NOT NULL, terms "+blob+")")
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("prepare the table lockstep_search at %s: %w", j.where, err)
	}
	return nil
}

func (j *database) maxOf(ctx context.Context, column, table string) (id int64, err error) {
	err = j.read.QueryRowContext(ctx, "SELECT coalesce(max("+column+"), 0) FROM "+table).Scan(&id)
	return id, err
}

// UpdateSearchIndex indexes full blocks of rows up to the id settled, drops expired blocks, and returns the newest id.
// Pass that id to a later call, when appends that drew lower ids have committed. Several coordinators may call it at once.
//
// It indexes as many rows as were appended after settled at full speed, so it keeps up with any traffic. It rests between further blocks.
func (j *database) UpdateSearchIndex(ctx context.Context, settled int64) (newest int64, err error) {
	return j.updateSearchIndex(ctx, settled, blocksPerUpdate, func(took time.Duration) {
		delay.Wait(ctx, backlogRest*took) // If ctx ends, the next statement reports it.
	})
}

// BuildSearchIndex indexes all full blocks without a rest. Nothing may append to the journal meanwhile.
func (j *database) BuildSearchIndex(ctx context.Context) error {
	_, err := j.updateSearchIndex(ctx, math.MaxInt64, math.MaxInt64, func(time.Duration) {})
	return err
}

func (j *database) updateSearchIndex(ctx context.Context, settled, blocks int64, rest func(took time.Duration)) (newest int64, err error) {
	if err := j.CreateSearchIndex(ctx); err != nil {
		return 0, err
	}
	if newest, err = j.maxOf(ctx, "id", "lockstep_journal"); err != nil {
		return 0, fmt.Errorf("read the newest id: %w", err)
	}
	oldest := newest + 1
	err = j.read.QueryRowContext(ctx, "SELECT id FROM lockstep_journal"+j.d.byFinish+" WHERE body = 1 AND finished_at IS NOT NULL ORDER BY finished_at LIMIT 1").Scan(&oldest)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("read the oldest id: %w", err)
	}
	if _, err := j.write.ExecContext(ctx, j.d.bind("DELETE FROM lockstep_search WHERE last_id < ? OR last_id > ?"), oldest, newest); err != nil {
		return 0, fmt.Errorf("trim the search index: %w", err)
	}
	appendedBlocks := max(newest-settled, 0)/blockRows + 1
	for block := range blocks {
		began := time.Now()
		indexed, err := j.maxOf(ctx, "last_id", "lockstep_search")
		if err != nil {
			return 0, fmt.Errorf("read the search index: %w", err)
		}
		if full, err := j.indexBlock(ctx, max(indexed+1, oldest), settled); err != nil || !full {
			return newest, err
		}
		if block >= appendedBlocks {
			rest(time.Since(began))
		}
	}
	return newest, nil
}

// indexBlock indexes the block that starts at first, if it is full.
func (j *database) indexBlock(ctx context.Context, first, settled int64) (full bool, err error) {
	var last int64
	var gid []byte
	err = j.read.QueryRowContext(ctx, j.d.bind("SELECT id, gid FROM lockstep_journal WHERE id >= ? AND id <= ? ORDER BY id LIMIT 1 OFFSET ?"), first, settled, blockRows-1).Scan(&last, &gid)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("find the end of a block: %w", err)
	}
	filter, err := j.filterOf(ctx, first, last)
	if err != nil {
		return false, fmt.Errorf("index rows %d to %d: %w", first, last, err)
	}
	ignore := "ON CONFLICT DO NOTHING"
	if j.d.name == "mysql" {
		ignore = "ON DUPLICATE KEY UPDATE last_id = last_id"
	}
	if _, err := j.write.ExecContext(ctx, j.d.bind("INSERT INTO lockstep_search (last_id, first_id, last_gid, terms) VALUES (?, ?, ?, ?) "+ignore), last, first, gid, filter); err != nil {
		return false, fmt.Errorf("write the search index: %w", err)
	}
	return true, nil
}

// filterOf returns a block's stored filter. A block with a damaged record gets none, so the record is found after its repair.
func (j *database) filterOf(ctx context.Context, first, last int64) ([]byte, error) {
	terms := map[string]bool{}
	err := j.eachRow(ctx, "SELECT closed FROM lockstep_journal WHERE id >= ? AND id <= ? AND closed IS NOT NULL", []any{first, last}, func(rows *sql.Rows) error {
		var closed sql.RawBytes
		if err := rows.Scan(&closed); err != nil {
			return err
		}
		tx, err := record.FromParts(closed, nil, record.Head{}, record.Head{}, 0, 0)
		if err != nil {
			return err
		}
		for _, term := range tx.State.SearchTerms() {
			terms[term] = true
		}
		return nil
	})
	if errors.Is(err, record.ErrCorrupt) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return record.Encrypt(purposeBloom, append([]byte{bloomVersion}, newBloom(terms)...))
}

// indexedBlock covers the ids from first to last.
type indexedBlock struct {
	first, last int64
	terms       bloom
}

// blocksFrom returns some blocks, newest first, starting with the one that covers an id or else the next lower one.
// It leaves out a block whose last row is gone, because SQLite may have reused its ids.
func (j *database) blocksFrom(ctx context.Context, id int64) ([]indexedBlock, error) {
	blocks, err := sqlrows.Collect(ctx, j.read, j.d.bind(`SELECT first_id, last_id, terms FROM lockstep_search s
		WHERE last_id <= coalesce((SELECT min(last_id) FROM lockstep_search WHERE last_id >= ?), ?) AND first_id <= ?
		AND last_gid = (SELECT gid FROM lockstep_journal WHERE id = s.last_id) ORDER BY last_id DESC LIMIT 128`), []any{id, id, id}, scanBlock)
	if err != nil && (j.d.noTable(err) || j.d.noRight(err)) {
		return nil, nil // UpdateSearchIndex reports it.
	}
	return blocks, err
}

func scanBlock(rows *sql.Rows, block *indexedBlock) error {
	var stored []byte
	if err := rows.Scan(&block.first, &block.last, &stored); err != nil {
		return err
	}
	// Without a readable filter, the search reads the block's rows.
	if plain, err := record.Decrypt(purposeBloom, stored); err == nil && len(plain) > 0 && plain[0] == bloomVersion {
		block.terms = plain[1:]
	}
	return nil
}
