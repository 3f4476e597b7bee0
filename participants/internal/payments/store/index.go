package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/format"
)

// Index derives lookup tables from documents. Every region writes them in the transaction that writes the document.
type Index interface {
	// Booked returns the ids of the entries that a document has booked, and the number of its merchant's entries before them.
	// They never change.
	Booked(account string, r Record) (ids []string, before int64)
	// MayWantBooking is false for an account whose document never has such entries.
	MayWantBooking(account string) bool
	// Unbooked returns the entries that a document wants booked.
	Unbooked(account string, r Record) []outbox.Item
}

func (s *Store) openIndex(ctx context.Context, p *branch.Participant) error {
	if s.index == nil {
		return nil
	}
	s.booked = s.bulkTable("gateway_booked", "id", "account", "merchant", "seq", "booked_ms")
	s.verified = s.bulkTable("gateway_verified", "merchant", "batches")
	err := s.dialect.Migrate(ctx, s.db,
		`CREATE TABLE IF NOT EXISTS gateway_booked (id varchar(64) PRIMARY KEY, account varchar(128) NOT NULL,
			merchant varchar(64) NOT NULL, seq bigint NOT NULL, booked_ms bigint NOT NULL)`,
		"CREATE INDEX IF NOT EXISTS gateway_booked_seq ON gateway_booked (merchant, seq)",
		"CREATE TABLE IF NOT EXISTS gateway_verified (merchant varchar(64) PRIMARY KEY, batches bigint NOT NULL)")
	if err != nil {
		return fmt.Errorf("create the booking tables: %w", err)
	}
	if s.Outbox, err = outbox.Open(ctx, s.db, s.dialect, "gateway_outbox", s.deriveItems); err != nil {
		return err
	}
	p.OfferFormat(format.JoinedGateway.Version, func(ctx context.Context, _ int) error {
		if err := s.marker().Raise(ctx, format.JoinedGateway); err != nil {
			return err
		}
		return s.accounts.Compact(ctx)
	})
	if marked, err := s.IsMarked(ctx); !marked {
		return err
	}
	return s.accounts.Compact(ctx)
}

func (s *Store) marker() sqlformat.Table {
	return sqlformat.Table{DB: s.db, Name: "lockstep_format", PostgreSQL: s.rows.PostgreSQL, MySQL: s.rows.MySQL}
}

// IsMarked reports whether this database is marked for the joined data format. Every one is, before the deployment switches.
func (s *Store) IsMarked(ctx context.Context) (bool, error) {
	if err := s.marker().Check(ctx, format.Gateway); !errors.Is(err, format.ErrNewer) {
		return false, err
	}
	return true, nil
}

// IsJoined reports whether the deployment has switched to the data format in which every process has an Index.
func (s *Store) IsJoined(ctx context.Context, anyAccount string) (bool, error) {
	values, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: []string{anyAccount}})
	if err != nil {
		return false, fmt.Errorf("%w: %s", ErrUnavailable, status.Convert(err).Message())
	}
	return len(values) > 0 && int(values[0].GetFormat()) >= format.JoinedGateway.Version, nil
}

// bookedRow is a row of gateway_booked.
type bookedRow struct {
	id, account, merchant string
	seq, bookedMS         int64
}

func (row bookedRow) columns() []any {
	return []any{row.id, row.account, row.merchant, row.seq, row.bookedMS}
}

// bookedRows derives a document's rows. An entry is booked by one document only, so rewriting them replaces only altered values.
func (s *Store) bookedRows(account string, r Record) (rows []bookedRow) {
	_, _, merchant := Split(account)
	ids, before := s.index.Booked(account, r)
	for i, id := range ids {
		rows = append(rows, bookedRow{id, account, merchant, before + int64(i) + 1, r.CreatedMS})
	}
	return rows
}

func (s *Store) writeIndex(ctx context.Context, tx *sql.Tx, accounts []replicated.Row[Account]) error {
	if s.index == nil {
		return nil
	}
	var booked [][]any
	listed := map[string]bool{} // An altered document may repeat an id, which would fail the statement.
	var unbooked []outbox.Item
	for _, a := range accounts {
		for _, row := range s.bookedRows(a.ID, a.State.Record) {
			if !listed[row.id] {
				booked = append(booked, row.columns())
			}
			listed[row.id] = true
		}
		unbooked = append(unbooked, s.index.Unbooked(a.ID, a.State.Record)...)
	}
	if err := s.booked.Upsert(ctx, tx, booked); err != nil {
		return err
	}
	return s.Outbox.Add(ctx, tx, unbooked)
}

// deriveItems is the outbox.Source of Outbox.
func (s *Store) deriveItems(ctx context.Context, fromMS, beforeMS int64) (page outbox.Derived, err error) {
	var ids []string
	if ids, page.NextMS, err = s.accounts.PostedTo(ctx, fromMS, beforeMS); err != nil {
		return page, err
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return !s.index.MayWantBooking(id) })
	found, err := s.LocalAll(ctx, ids)
	if err != nil {
		return page, fmt.Errorf("read %d documents: %w", len(ids), err)
	}
	for _, id := range ids {
		page.Incomplete = page.Incomplete || found[id].Err != nil
		page.Items = append(page.Items, s.index.Unbooked(id, found[id].State.Record)...)
	}
	return page, nil
}

// checkIndex marks the documents with a lost or altered row of gateway_booked, so that drift reports and rewrites them.
func (s *Store) checkIndex(ctx context.Context, tx *sql.Tx, accounts map[string]Account) error {
	if s.index == nil {
		return nil
	}
	var ids []string
	missing := map[bookedRow]bool{}
	for account, a := range accounts {
		for _, row := range s.bookedRows(account, a.Record) {
			ids = append(ids, row.id)
			missing[row] = true
		}
	}
	query := "SELECT id, account, merchant, seq, booked_ms FROM gateway_booked WHERE id " + bulk.Keys
	err := bulk.Select(ctx, tx, s.booked, query, nil, ids, func(rows *sql.Rows) error {
		var row bookedRow
		err := rows.Scan(&row.id, &row.account, &row.merchant, &row.seq, &row.bookedMS)
		delete(missing, row)
		return err
	})
	if err != nil {
		return fmt.Errorf("read gateway_booked: %w", err)
	}
	for row := range missing {
		a := accounts[row.account]
		a.Altered = true
		accounts[row.account] = a
	}
	return nil
}

// Booked returns the document in this region that has booked each id. It omits the other ids.
func (s *Store) Booked(ctx context.Context, ids []string) (map[string]string, error) {
	return selectPairs[string](ctx, barrier.Reading(s.db), s.booked, ids)
}

// CheckBooked returns an error if gateway_booked lacks one of a merchant's first entries that was booked from a time on.
func (s *Store) CheckBooked(ctx context.Context, merchant string, entries, fromMS int64) error {
	const query = `SELECT older.seq + (SELECT count(DISTINCT seq) FROM gateway_booked WHERE merchant = ? AND seq > older.seq AND seq <= ?)
		FROM (SELECT coalesce((SELECT seq FROM gateway_booked WHERE merchant = ? AND booked_ms < ? ORDER BY seq DESC LIMIT 1), 0) AS seq) AS older`
	var found int64
	if err := barrier.Reading(s.db).QueryRowContext(ctx, s.dialect.Q(query), merchant, entries, merchant, fromMS).Scan(&found); err != nil {
		return fmt.Errorf("count the rows of gateway_booked: %w", err)
	}
	if found < entries {
		return fmt.Errorf("table gateway_booked has lost %d rows; run lockstep drift verify and lockstep drift apply", entries-found)
	}
	return nil
}

// Verified returns how many of each merchant's first batches this region is known to have.
func (s *Store) Verified(ctx context.Context, merchants []string) (map[string]int64, error) {
	return selectPairs[int64](ctx, barrier.Reading(s.db), s.verified, merchants)
}

// SetVerified stores those numbers. One that is too low only repeats a check.
func (s *Store) SetVerified(ctx context.Context, batches map[string]int64) error {
	var rows [][]any
	for _, merchant := range slices.Sorted(maps.Keys(batches)) {
		rows = append(rows, []any{merchant, batches[merchant]})
	}
	return s.dialect.InLimitedTx(ctx, s.db, func(tx *sql.Tx) error { return s.verified.Upsert(ctx, tx, rows) })
}

func selectPairs[V any](ctx context.Context, q bulk.Querier, t *bulk.Table, keys []string) (map[string]V, error) {
	found := map[string]V{}
	query := "SELECT " + strings.Join(t.Columns[:2], ", ") + " FROM " + t.Name + " WHERE " + t.Columns[0] + " " + bulk.Keys
	err := bulk.Select(ctx, q, t, query, nil, keys, func(rows *sql.Rows) error {
		var key string
		var value V
		err := rows.Scan(&key, &value)
		found[key] = value
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", t.Name, err)
	}
	return found, nil
}
