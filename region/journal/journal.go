// Package journal keeps a region's SQL record of every decided and finished transaction: engine.Journal on SQLite
// (beside an embedded etcd), PostgreSQL and MariaDB or MySQL (shared by the region's coordinators).
//
// The law it keeps: what Append acknowledged is durable, a finish is never undone, and a batch is in each database as a whole or
// not at all. It has one row per transaction, unique by gid; the row's ascending id is the order of listings. gids are
// compared byte by byte on every server.
//
// The hot path is Append, and it is bound by CPU. One row costs about 12 us on SQLite: single-row statements, prepared
// once, in one SQL transaction (the driver finds a statement's n parameters in n² steps, so that statements of many
// rows are slower), and a write-ahead log of 64 MB, in which a page that is written often goes to the file once.
//
// It is tested by journaltest on all three, by kills in the middle of batches, and by its own tests of trimming,
// listing and errors.
package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// database is one of a Journal's SQL databases. Its exported methods are the Journal's, for its own slots.
type database struct {
	// index is its position among count databases.
	index, count int
	address      *address
	gate         gate

	where string
	d     *dialect
	// write and read are one pool on a server. On SQLite write has one connection, so that writers of this process
	// queue in order instead of polling the file's lock.
	write, read *sql.DB
	insert      *sql.Stmt // SQLite's
	// idle ends what goes on in the background, and waits for it.
	idle func()
	// sortUntil is the time (unix ms) until which Append goes through its rows by gid.
	sortUntil atomic.Int64
	// own is the index of the journal's region, as an Applier was told; 0 before.
	own     atomic.Int64
	polled  polledTables
	work    work
	lookups atomic.Uint64 // gids that selectByGid was asked for
	// gets merges concurrent calls of Get.
	gets batching.Merger[*stored]
	// sharedCuts is set only on SQLite.
	sharedCuts *batching.Merger[struct{}]
}

var _ engine.Journal = (*Journal)(nil)

// Open connects to a journal and makes or upgrades its tables; several coordinators may do so at once. The address is
//
//	sqlite:/path/file.db
//	postgres://user:password@host:port/database?…
//	mysql://user:password@host:port/database?…   (mariadb:// is the same)
//
// SQLite's path is taken as it stands, and its directory is made if it is missing. PostgreSQL takes libpq's options.
// For TLS both servers take sslmode (disable, prefer, require, verify-ca, verify-full; default prefer, and verify-full
// on MySQL where sslrootcert is given), sslrootcert, sslcert and sslkey (PEM files). MySQL also takes socket=/path.
//
// A server that acknowledges before it has synced (fsync off, innodb_flush_log_at_trx_commit 0 or 2) is refused, for
// the coordinator forgets what the journal has acknowledged; durability=server in the URL accepts it. PostgreSQL's
// synchronous_commit=off is switched on for the journal's own connections.
//
// No error shows the password.
func Open(ctx context.Context, url string) (*Journal, error) { return OpenFollowing(ctx, url, "") }

// OpenFollowing is Open for a URL that was read from urlFile. New connections use the file's current credentials.
func OpenFollowing(ctx context.Context, url, urlFile string) (*Journal, error) {
	return OpenAll(ctx, []string{url}, []string{urlFile})
}

// prepare makes a connected database ready for use.
func (j *database) prepare(ctx context.Context) error {
	if err := j.migrate(ctx); err != nil {
		return err
	}
	if err := j.requireNotRetired(ctx); err != nil {
		return err
	}
	if err := j.probe(ctx); err != nil || j.OnServer() {
		return err
	}
	if err := j.prepareSQLite(ctx); err != nil {
		return fmt.Errorf("journal at %s: %w", j.where, err)
	}
	bctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	background.Go(func() { j.checkpoints(bctx) })
	j.idle = func() { cancel(); background.Wait() }
	return nil
}

func (j *database) connect(ctx context.Context, a *address) error {
	switch {
	case a.postgres != nil:
		return j.openPostgres(ctx, a)
	case a.mysql != nil:
		return j.openMySQL(ctx, a)
	}
	return j.openSQLite(ctx, a)
}

// Close ends all connections. On SQLite it takes the write-ahead log into the file.
func (j *database) Close() error {
	if j.idle != nil {
		j.idle()
	}
	var errs []error
	if j.insert != nil {
		errs = append(errs, j.insert.Close())
	}
	if j.read != nil && j.read != j.write {
		errs = append(errs, j.read.Close())
	}
	if j.write != nil {
		errs = append(errs, j.write.Close()) // the last connection of a SQLite file checkpoints it
	}
	return errors.Join(errs...)
}

// probe finds missing rights now and not at the first transaction: statements that touch no row still need theirs.
func (j *database) probe(ctx context.Context) error {
	for _, p := range []struct{ right, stmt string }{
		{"read", "SELECT count(*) FROM lockstep_journal WHERE id = -1"},
		{"insert into", "INSERT INTO lockstep_journal (" + columns + ") SELECT " + columns + " FROM lockstep_journal WHERE id = -1"},
		{"update", "UPDATE lockstep_journal SET slot = slot WHERE id = -1"},
		{"delete from", "DELETE FROM lockstep_journal WHERE id = -1"},
	} {
		if _, err := j.write.ExecContext(ctx, p.stmt); err != nil {
			return fmt.Errorf("journal at %s: cannot %s the table lockstep_journal; the coordinator needs SELECT, INSERT, UPDATE and DELETE on it: %w", j.where, p.right, err)
		}
	}
	return nil
}

// columns that Append writes, in the order of every statement's parameters.
const columns = "gid, slot, mode, phase, begun_at, decided_at, finished_at, decision_seq, decision_epoch, decision_chain, " +
	"finish_seq, finish_epoch, finish_chain, closed, progress"

// columnNames without the gid, which never changes.
var columnNames = strings.Split(columns, ", ")[1:]

// Append is engine.Journal's. Deadlocks and serialization errors are retried, since it is idempotent: eight times,
// after 2 ms, 4 ms, 8 ms … 250 ms, each ±50 %.
func (j *database) Append(ctx context.Context, rows []engine.Row) error {
	return j.appendWith(ctx, rows, j.d.insert)
}

func (j *database) appendWith(ctx context.Context, rows []engine.Row, insert func(context.Context, *database, []*engine.Row) error) error {
	batch, err := distinct(rows)
	if err != nil || len(batch) == 0 {
		return err
	}
	defer j.work.begin()()
	err = j.retry(ctx, func(attempt int) error {
		// Two coordinators that go through the same gids in one order do not wait for each other in a circle. That
		// costs the order of arrival, which is that of listings, and happens only when slots move: so it is done once a
		// deadlock showed the need, and for as long as such a move lasts. PostgreSQL takes a second to see a deadlock.
		if attempt == 1 {
			j.sortUntil.Store(time.Now().Add(time.Minute).UnixMilli())
		}
		if attempt == 1 || attempt == 0 && j.sortUntil.Load() > time.Now().UnixMilli() {
			slices.SortFunc(batch, func(a, b *engine.Row) int { return strings.Compare(string(a.Gid), string(b.Gid)) })
		}
		return insert(ctx, j, batch)
	})
	j.work.appends.Note(err)
	if err != nil {
		return fmt.Errorf("append %d rows to the journal at %s: %w", len(rows), j.where, err)
	}
	return nil
}

// distinct checks rows and leaves one for each gid, the first or the first with a finish: a statement may not touch a
// row twice on PostgreSQL.
func distinct(rows []engine.Row) ([]*engine.Row, error) {
	out := make([]*engine.Row, 0, len(rows))
	at := make(map[txn.Gid]int, len(rows))
	for i := range rows {
		row := &rows[i]
		switch {
		case row.Gid == "" || len(row.Gid) > txn.GidBytesMax:
			return nil, fmt.Errorf("journal: gid %q has %d bytes, not 1 to %d", string(row.Gid), len(row.Gid), txn.GidBytesMax)
		case row.Slot < 0 || row.Slot >= slot.Count:
			return nil, fmt.Errorf("journal: transaction %q is in slot %d of %d", string(row.Gid), row.Slot, slot.Count)
		case len(row.Closed) == 0:
			return nil, fmt.Errorf("journal: transaction %q has no closed part", string(row.Gid))
		case (row.Finish.Seq != 0) != (len(row.Progress) != 0):
			return nil, fmt.Errorf("journal: transaction %q has a finish number %d and a progress part of %d bytes", string(row.Gid), row.Finish.Seq, len(row.Progress))
		}
		n, ok := at[row.Gid]
		switch {
		case !ok:
			at[row.Gid] = len(out)
			out = append(out, row)
		case out[n].Finish.Seq == 0 && row.Finish.Seq != 0:
			out[n] = row
		}
	}
	return out, nil
}

// values of a row in the order of columns. Numbers above the signed range keep their bits.
func values(args []any, r *engine.Row) []any {
	args = append(args, []byte(r.Gid), int64(r.Slot), int64(r.Mode), int64(r.Phase), r.BegunAt, r.DecidedAt)
	finished := r.Finish.Seq != 0
	if finished {
		args = append(args, r.FinishedAt)
	} else {
		args = append(args, nil)
	}
	args = append(args, int64(r.Decision.Seq), int64(r.DecisionEpoch), chainOf(&r.Decision))
	if finished {
		args = append(args, int64(r.Finish.Seq), int64(r.FinishEpoch), chainOf(&r.Finish))
	} else {
		args = append(args, nil, nil, nil)
	}
	return append(args, r.Closed, r.Progress)
}

func chainOf(h *record.Head) []byte {
	if h.Seq == 0 {
		return nil
	}
	return h.Chain[:]
}

const attemptsMax = 9

// retry repeats work that another writer's work stopped.
func (j *database) retry(ctx context.Context, work func(attempt int) error) error {
	for attempt := 0; ; attempt++ {
		err := work(attempt)
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("%w (%w)", context.Cause(ctx), err)
		}
		if table := tableWithTakenID(err); table != "" && attempt < attemptsMax-1 {
			if unrepaired := j.advanceSequence(ctx, table, slog.LevelWarn); unrepaired != nil {
				return errors.Join(err, unrepaired)
			}
			continue
		}
		if err == nil || attempt == attemptsMax-1 || !j.d.transient(err) {
			return err
		}
		pause := min(2*time.Millisecond<<attempt, 250*time.Millisecond)
		if !delay.Wait(ctx, pause/2+rand.N(pause)) {
			return context.Cause(ctx)
		}
	}
}

const selectRow = "SELECT id, gid, slot, mode, phase, begun_at, decided_at, finished_at, decision_seq, decision_epoch, decision_chain, " +
	"finish_seq, finish_epoch, finish_chain, body, closed, progress FROM lockstep_journal "

// tx makes the transaction; without bodies, what the row itself says of it.
func (s *stored) tx() (*record.Tx, error) {
	r := &s.row
	if s.bad != "" {
		return nil, fmt.Errorf("transaction %q: %w: %s", string(r.Gid), record.ErrCorrupt, s.bad)
	}
	if s.body == 0 {
		if !r.Phase.Finished() || r.Mode < txn.ModeTCC || r.Mode > txn.ModeWorkflow {
			return nil, fmt.Errorf("transaction %q: %w: its bodies were trimmed in phase %s, mode %s", string(r.Gid), record.ErrCorrupt, r.Phase, r.Mode)
		}
		tx := &record.Tx{
			State: txn.State{
				Gid: r.Gid, Mode: r.Mode, Phase: r.Phase, BegunAt: r.BegunAt, DecidedAt: r.DecidedAt,
				FinishedAt: r.FinishedAt, UpdatedAt: r.FinishedAt,
			},
			Decision: r.Decision, Finish: r.Finish, DecisionEpoch: r.DecisionEpoch, FinishEpoch: r.FinishEpoch, Trimmed: true,
		}
		if err := tx.ReadSummary(s.summary); err != nil {
			return nil, fmt.Errorf("transaction %q: %w", string(r.Gid), err)
		}
		return tx, nil
	}
	tx, err := record.FromParts(r.Closed, r.Progress, r.Decision, r.Finish, r.DecisionEpoch, r.FinishEpoch)
	switch {
	case err != nil:
		return nil, fmt.Errorf("transaction %q: %w", string(r.Gid), err)
	case tx.State.Gid != r.Gid:
		return nil, fmt.Errorf("transaction %q: %w: its row holds %q", string(r.Gid), record.ErrCorrupt, string(tx.State.Gid))
	case tx.State.Phase != r.Phase || tx.State.Mode != r.Mode:
		return nil, fmt.Errorf("transaction %q: %w: the row says %s %s, its bodies %s %s", string(r.Gid), record.ErrCorrupt,
			r.Mode, r.Phase, tx.State.Mode, tx.State.Phase)
	}
	return tx, nil
}

// Get is engine.Journal's. Bytes that are no transaction are an error that names the gid and is record.ErrCorrupt.
func (j *database) Get(ctx context.Context, gid txn.Gid) (*record.Tx, error) {
	s, err := j.lookUp(ctx, gid)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	var tx *record.Tx
	if err == nil {
		tx, err = s.tx()
	}
	if err == nil && tx.State.Phase == txn.PhaseAborted {
		var settled overrulings
		settled, err = j.overrulingOf(ctx, gid)
		settled.apply(tx)
	}
	if err != nil {
		return nil, fmt.Errorf("read %q in the journal at %s: %w", string(gid), j.where, err)
	}
	return tx, nil
}

// trimChunk is how many rows Trim touches in one SQL transaction: an Append never waits for more.
const trimChunk = 500

// ownChains joins each peer's acknowledgement of a chain with its published position. A peer that polls the journal can be ahead of Kafka.
const ownChains = "lockstep_ack a LEFT JOIN lockstep_published p ON p.origin = a.origin AND p.slot = a.slot"

// keepUnread leaves a row with its bodies while a peer's journal has not acknowledged its events (see Acknowledge), and while
// its finish is not applied to the copies here (see SetApplied). It also leaves a row until Kafka has its events.
const keepUnread = " AND NOT EXISTS (SELECT 1 FROM " + ownChains + " WHERE a.slot = lockstep_journal.slot AND" +
	" (decision_epoch % 100 = a.origin AND (decision_seq > a.seq OR decision_seq > coalesce(p.seq, 0))" +
	" OR finish_epoch % 100 = a.origin AND (finish_seq > a.seq OR finish_seq > coalesce(p.seq, 0))))" +
	" AND NOT EXISTS (SELECT 1 FROM lockstep_applied c WHERE c.slot = lockstep_journal.slot AND c.origin = finish_epoch % 100 AND c.seq < finish_seq)"

// Trim is engine.Journal's. What a peer has not acknowledged stays whole, however old it is. It finds its rows by an index, so that it costs nothing where there is nothing to do, and
// goes in small SQL transactions: on an error the count says what was done before. Coordinators may trim at once.
//
// The space of what was trimmed is used again for new rows; SQLite's file does not shrink.
func (j *database) Trim(ctx context.Context, bodies, rows int64, limit int) (int, error) {
	drop := func(body, limit int) (int, error) {
		return j.trim(ctx, limit, func(chunk int) (int64, error) {
			return affected(j.write.ExecContext(ctx, j.d.deleteRows, body, rows, chunk))
		})
	}
	events, err := j.trimEvents(ctx, bodies, rows, limit)
	if err != nil {
		return events, fmt.Errorf("trim the events of the journal at %s: %w", j.where, err)
	}
	deleted, err := drop(0, limit)
	if err == nil && deleted < limit {
		var n int
		n, err = drop(1, limit-deleted)
		deleted += n
	}
	emptied := 0
	if err == nil {
		emptied, err = j.trim(ctx, limit, func(chunk int) (int64, error) { return j.summarize(ctx, bodies, chunk) })
	}
	if err != nil {
		err = fmt.Errorf("trim the journal at %s: %w", j.where, err)
	}
	return events + deleted + emptied, err
}

// trim repeats work, which touches at most chunk rows, until none is left or limit is reached.
func (j *database) trim(ctx context.Context, limit int, work func(chunk int) (int64, error)) (int, error) {
	done := 0
	for done < limit {
		chunk := min(trimChunk, limit-done)
		var n int64
		err := j.retry(ctx, func(int) (err error) {
			n, err = work(chunk)
			return err
		})
		done += int(n)
		if err != nil || n < int64(chunk) {
			return done, err
		}
	}
	return done, nil
}
