package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file opens a journal's databases, and runs work in them.

// MaxDatabases keeps a batch's receipts within one etcd transaction.
const MaxDatabases = 64

// Journal is an engine.Journal in one SQL database, or in several that share the slots by slot.ShardOf. It is safe for concurrent use.
//
// A gid has one slot, and so has a chain, so no rule needs a commit in two databases. If some of several databases fail, a method
// that needs them fails, and is safe to repeat. If its error is a *slot.PartialError, its work in the other databases has succeeded.
type Journal struct {
	*shared
	// covered are the databases of the methods that name no slot. See Databases.
	covered []*database
}

// shared is the state that a Journal has in common with its views.
type shared struct {
	all      []*database
	appended atomic.Pointer[func([]engine.Row, []record.Event)]
	// pairedID is the ID that each of several databases must have. It is 0 until they are paired.
	pairedID   atomic.Int64
	stopProbes context.CancelFunc
	probes     sync.WaitGroup
}

// newJournal connects to nothing.
func newJournal(urls, urlFiles []string) (*Journal, error) {
	if len(urls) == 0 || len(urls) > MaxDatabases {
		return nil, fmt.Errorf("a journal has 1 to %d databases, not %d", MaxDatabases, len(urls))
	}
	all := make([]*database, len(urls))
	for i, url := range urls {
		a, err := parseAddress(url)
		if err != nil {
			return nil, err
		}
		if i < len(urlFiles) {
			a.urlFile = urlFiles[i]
		}
		if a.mysql != nil && a.urlFile != "" {
			if err := sqlconn.FollowMySQLURLFile(a.mysql, url, a.urlFile); err != nil {
				return nil, err
			}
		}
		db := &database{index: i, count: len(urls), address: a, where: a.where}
		db.gets.Fetch, db.gets.Timeout = db.storedByGid, lookupTimeout
		db.gate.open()
		all[i] = db
	}
	return &Journal{&shared{all: all, stopProbes: func() {}}, all}, nil
}

// OpenAll is OpenFollowing for a list of databases, whose order is permanent. urlFiles may be nil.
// Check Identity before any other use. Once several databases are paired, one reachable database is enough.
func OpenAll(ctx context.Context, urls, urlFiles []string) (*Journal, error) {
	j, err := newJournal(urls, urlFiles)
	if err != nil {
		return nil, err
	}
	failures := make([]error, len(urls))
	var opening sync.WaitGroup
	for i, db := range j.all {
		opening.Go(func() { failures[i] = db.open(ctx) })
	}
	opening.Wait()
	if err = errors.Join(failures...); err == nil {
		err = j.checkPositions(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	if len(j.all) > 1 {
		ctx, j.stopProbes = context.WithCancel(context.WithoutCancel(ctx))
		for _, db := range j.all {
			j.probes.Go(func() { j.watch(ctx, db) })
		}
	}
	return j, nil
}

// checkPositions needs no privilege on the identity's table for a journal that has always had one database.
func (j *Journal) checkPositions(ctx context.Context) error {
	if len(j.all) == 1 {
		if isSpread, err := j.all[0].hasVersion(ctx, versionSpread); !isSpread {
			return err
		}
	}
	if err := j.startAfterSplit(ctx); err != nil {
		return err
	}
	_, err := j.Identity(ctx)
	return err
}

// open leaves one of several servers to its probe if it is unreachable, read-only or hung. A missing privilege is an error.
func (j *database) open(ctx context.Context) error {
	mayBeDown := j.count > 1 && j.address.file == ""
	if mayBeDown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, openTimeout)
		defer cancel()
	}
	err := j.connect(ctx, j.address)
	if err == nil {
		err = j.prepare(ctx)
		mayBeDown = mayBeDown && !lacksPrivilege(err)
	}
	if err != nil && mayBeDown && j.write != nil && !format.MustKeep(err) {
		j.markDown(err)
		return nil
	}
	return err
}

// lacksPrivilege is false for a read-only server, unlike dialect.noRight.
func lacksPrivilege(err error) bool {
	const insufficientPrivilege, databaseDenied, tableDenied, columnDenied = "42501", 1044, 1142, 1143
	return postgresCode(err) == insufficientPrivilege || slices.Contains([]uint16{databaseDenied, tableDenied, columnDenied}, mysqlCode(err))
}

// Migrate creates or upgrades the tables of one database, including the search index. The database may be one of several.
func Migrate(ctx context.Context, url string) error {
	j, err := newJournal([]string{url}, nil)
	if err != nil {
		return err
	}
	if err = j.all[0].open(ctx); err == nil {
		err = j.CreateSearchIndex(ctx)
	}
	return errors.Join(err, j.Close())
}

// Close ends all connections. On SQLite it moves the write-ahead log into the file.
func (j *Journal) Close() (err error) {
	j.stopProbes()
	j.probes.Wait()
	for _, db := range j.all {
		err = errors.Join(err, db.Close())
	}
	return err
}

// Databases returns a view of each database, in order. A view's methods cover only that database, unless they name slots or gids.
// Do not close a view.
func (j *Journal) Databases() []*Journal {
	views := make([]*Journal, len(j.covered))
	for i := range views {
		views[i] = &Journal{j.shared, j.covered[i : i+1]}
	}
	return views
}

// Covers reports whether slot n is in this view.
func (j *Journal) Covers(n int) bool { return slices.Contains(j.covered, j.of(n)) }

// where returns the view of the covered databases that meet a condition.
func (j *Journal) where(meets func(*database) bool) *Journal {
	return &Journal{j.shared, slices.DeleteFunc(slices.Clone(j.covered), func(db *database) bool { return !meets(db) })}
}

// of returns the database of slot n. An invalid slot goes to the nearest database, whose method rejects it.
func (j *Journal) of(n int) *database { return j.all[indexOf(n, len(j.all))] }

func indexOf(n, databases int) int { return slot.ShardOf(min(max(n, 0), slot.Count-1), databases) }

func (j *database) has(n int) bool { return indexOf(n, j.count) == j.index }

// globalID makes a row's id unique in the journal. With one database it is the stored id.
func (j *database) globalID(local int64) int64 { return local*int64(j.count) + int64(j.index) }

// localID returns the highest stored id whose globalID is at most the given one.
func (j *database) localID(global int64) int64 { return (global - int64(j.index)) / int64(j.count) }

func slotOfGid[G ~string](gid G) int { return slot.Of(string(gid)) }
func slotOfRow(row engine.Row) int   { return slotOfGid(row.Gid) }
func slotOfEvent(e record.Event) int { return e.Slot }
func slotOfChain(chain [2]int) int   { return chain[1] }
func slotItself(n int) int           { return n }

// gather runs work in the covered databases at once, and returns the results by position.
// It does not wait for a database that is down, because a driver may ignore its context. So work must not change its caller's variables.
func gather[R any](ctx context.Context, j *Journal, work func(context.Context, *database) (R, error)) ([]R, error) {
	if len(j.all) == 1 && len(j.covered) == 1 {
		result, err := work(ctx, j.all[0])
		return []R{result}, err
	}
	type answer struct {
		result R
		err    error
	}
	answers := make([]chan answer, len(j.all))
	for _, db := range j.covered {
		first, up := make(chan answer, 2), db.gate.state()
		answers[db.index] = first
		defer context.AfterFunc(up, func() { first <- answer{err: context.Cause(up)} })()
		go func() {
			result, err := use(ctx, db, work)
			first <- answer{result, err}
		}()
	}
	results, failures := make([]R, len(j.all)), make([]error, len(j.all))
	for _, db := range j.covered {
		if got := <-answers[db.index]; got.err != nil {
			failures[db.index] = got.err
		} else {
			results[db.index] = got.result
		}
	}
	if errors.Join(failures...) != nil {
		return results, &slot.PartialError{Shards: failures}
	}
	return results, nil
}

// each is gather for work without a result.
func (j *Journal) each(ctx context.Context, work func(context.Context, *database) error) error {
	_, err := gather(ctx, j, func(ctx context.Context, db *database) (struct{}, error) { return struct{}{}, work(ctx, db) })
	return err
}

// inTurn runs work in one covered database after another, in the caller's goroutine. It stops at the first error.
func (j *Journal) inTurn(ctx context.Context, work func(context.Context, *database) error) error {
	for _, db := range j.covered {
		if err := db.run(ctx, work); err != nil {
			return err
		}
	}
	return nil
}

// divide returns the items by the position of their database, and the view of the databases that have any.
func divide[T any](j *Journal, items []T, slotOf func(T) int) ([][]T, *Journal) {
	if len(j.all) == 1 {
		return [][]T{items}, j
	}
	parts := make([][]T, len(j.all))
	for _, item := range items {
		i := j.of(slotOf(item)).index
		parts[i] = append(parts[i], item)
	}
	return parts, (&Journal{j.shared, j.all}).where(func(db *database) bool { return len(parts[db.index]) > 0 })
}

// divideMap is divide for a map.
func divideMap[K comparable, V any](j *Journal, items map[K]V, slotOf func(K) int) ([]map[K]V, *Journal) {
	keys, used := divide(j, slices.Collect(maps.Keys(items)), slotOf)
	parts := make([]map[K]V, len(keys))
	for i := range parts {
		parts[i] = make(map[K]V, len(keys[i]))
		for _, key := range keys[i] {
			parts[i][key] = items[key]
		}
	}
	return parts, used
}

func concat[T any](parts [][]T, err error) ([]T, error) { return slices.Concat(parts...), err }

// union merges the results of gather. A database counts only for its own slots.
func union[K comparable, V any](parts []map[K]V, slotOf func(K) int) map[K]V {
	if len(parts) == 1 {
		return parts[0]
	}
	all := map[K]V{}
	for i, part := range parts {
		for key, value := range part {
			if indexOf(slotOf(key), len(parts)) == i {
				all[key] = value
			}
		}
	}
	return all
}

// inOnly runs work that has no meaning for several databases at once.
func inOnly[R any](ctx context.Context, j *Journal, work func(context.Context, *database) (R, error)) (none R, _ error) {
	if len(j.covered) != 1 {
		return none, errors.New("the journal has several databases; call this method on each of Databases")
	}
	return use(ctx, j.covered[0], work)
}
