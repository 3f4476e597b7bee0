package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Stored reads a participant's records and entries without starting it, for checks before a migration. It writes nothing.
// It does not support a database after Accounts.Compact.
type Stored[S any] struct {
	Dialect sqldb.Dialect
	// Name is Table.Name.
	Name string
}

// StoredAccount has the states of an intact record. Current includes the open holds.
type StoredAccount[S any] struct {
	ID               string
	Opening, Current S
	Closed           bool
}

func (r Stored[S]) store() *store { return &store{name: r.Name, dialect: r.Dialect} }

// Page returns the intact accounts that follow an id. next is the argument for the following page, or "" after the last.
func (r Stored[S]) Page(ctx context.Context, tx *sql.Tx, after string) (page []StoredAccount[S], next string, _ error) {
	s, count := r.store(), 0
	query := fmt.Sprint("SELECT id, slot, record, checksum FROM lockstep_account WHERE ", s.ownRows(), " AND id > ? ORDER BY id LIMIT ", accountsPerPage)
	err := sqlrows.Each(ctx, tx, s.dialect.Q(query), []any{s.name, after}, func(rows *sql.Rows) error {
		id, stored, err := s.scanRecord(rows)
		count++
		if count == accountsPerPage {
			next = id
		}
		if err != nil || unusable(stored.err) { // Drift scans report a damaged record.
			return err
		}
		opening, openingErr := decode[S](stored.Opening)
		current, currentErr := decode[S](stored.Current)
		page = append(page, StoredAccount[S]{id, opening, current, stored.Closed})
		return errors.Join(stored.err, openingErr, currentErr)
	})
	if err != nil {
		return nil, "", fmt.Errorf("read the records after %q: %w", after, err)
	}
	return page, next, nil
}

// Holds visits the branches that are tried and have not ended.
func (r Stored[S]) Holds(ctx context.Context, db *sql.DB, visit func(hold Posting, payload json.RawMessage)) error {
	return r.store().eachEntry(ctx, db, "AND state = ?", []any{pending}, func(e entry) {
		if !e.damaged {
			visit(e.posting(), json.RawMessage(e.Payload))
		}
	})
}

// PostedNames returns the names of the branches whose postings are not compacted yet. It reads every entry.
func (r Stored[S]) PostedNames(ctx context.Context, db *sql.DB) ([]string, error) {
	return selectIDs(ctx, db, r.Dialect.Q("SELECT DISTINCT handler FROM lockstep_entry WHERE participant = ? AND state = ?"), r.Name, posted)
}

// OtherNames returns the Table.Name of every other participant that has accounts in the database.
func (r Stored[S]) OtherNames(ctx context.Context, db *sql.DB) ([]string, error) {
	return selectIDs(ctx, db, r.Dialect.Q("SELECT DISTINCT participant FROM lockstep_account WHERE participant <> ?"), r.Name)
}
