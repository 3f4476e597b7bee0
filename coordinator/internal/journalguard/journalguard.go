// Package journalguard detects that the journal's database has lost acknowledged rows.
//
// In each database, a coordinator is a writer that numbers its batches. The journal stores the number in the batch's SQL transaction. Before
// the batch's records leave etcd, the writer stores a receipt there with the last batch number of each slot. A receipt above
// the journal's number proves that the slot has lost rows. A writer that finds a loss continues under a new id, so the
// evidence stays until an operator accepts the loss.
package journalguard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Path is the admin route. GET reports the loss, and POST accepts it.
const Path = "/v1/journal/loss"

// Loss is the response of both methods.
type Loss struct {
	Slots []int `json:"slots"`
	// SinceMillis is a Unix time before the first lost write, or 0 without a loss.
	SinceMillis int64 `json:"since_ms,omitempty"`
	// Heads has the number of the last event of each slot that the coordinator holds. Only GET reports it, and only with a loss.
	Heads map[int]uint64 `json:"heads,omitempty"`
}

// extendTo moves SinceMillis back to a time, unless that is 0.
func (l *Loss) extendTo(millis int64) {
	if l.SinceMillis == 0 || millis != 0 && millis < l.SinceMillis {
		l.SinceMillis = millis
	}
}

const (
	// A writer's id is its start time in milliseconds, followed by random bits.
	randomBits = 20
	// writerLifetime limits the use of an id, so that Trim can tell from the id how old a receipt is.
	writerLifetime = 24 * time.Hour
	// countersTimeout bounds one shared read of the batch counters.
	countersTimeout = 30 * time.Second
)

func firstWriterAt(t time.Time) int64 { return max(t.UnixMilli(), 0) << randomBits }

// Guard implements engine.JournalGuard.
type Guard struct {
	// Others returns the region's other etcd clusters. It is nil if there is only one. Set it before use.
	Others func() ([]clientv3.KV, error)

	journal *journal.Journal
	etcd    clientv3.KV
	log     *slog.Logger
	// counters lets concurrent checks share a read of a database's batch counters, which it returns under the key "".
	counters []batching.Merger[map[int64]int64]

	// writers has one writer for each database. Only Append uses them.
	writers []writer

	mu       sync.Mutex
	receipts map[int64]*receipt
	revision int64
	// loadedFor holds, for each slot, Check's taken argument when the receipts were last read for it.
	loadedFor [slot.Count]uint64
}

// New returns a guard without reading anything.
func New(j *journal.Journal, etcd clientv3.KV, log *slog.Logger) *Guard {
	g := &Guard{journal: j, etcd: etcd, log: log, receipts: map[int64]*receipt{}}
	g.writers = make([]writer, len(j.Databases()))
	g.counters = make([]batching.Merger[map[int64]int64], len(g.writers))
	for i := range g.counters {
		g.counters[i].Timeout = countersTimeout
		g.counters[i].Fetch = func(ctx context.Context, _ []string) (map[string]map[int64]int64, error) {
			counters, err := g.journal.Databases()[i].Batches(ctx)
			return map[string]map[int64]int64{"": counters}, err
		}
	}
	return g
}

// writer numbers the batches of one database. Accepting a loss there thus leaves the other databases' receipts.
type writer struct {
	own                  receipt
	acknowledged, number int64
}

func newWriterID() int64 { return firstWriterAt(time.Now()) | rand.Int64N(1<<randomBits) }

// startWriter gives database i a new writer. The databases' writers may start in the same millisecond, and must still differ.
func (g *Guard) startWriter(i int) {
	id := newWriterID()
	for slices.ContainsFunc(g.writers, func(w writer) bool { return w.own.writer == id }) {
		id = newWriterID()
	}
	g.writers[i] = writer{own: receipt{writer: id}}
}

func (g *Guard) nextBatches() []journal.BatchNumber {
	numbers := make([]journal.BatchNumber, len(g.writers))
	for i := range g.writers {
		w := &g.writers[i]
		if w.own.writer < firstWriterAt(time.Now().Add(-writerLifetime)) {
			g.startWriter(i)
		}
		w.number++
		numbers[i] = journal.BatchNumber{Writer: w.own.writer, Acknowledged: w.acknowledged, Number: w.number}
	}
	return numbers
}

// Append writes the rows to the journal, and then the receipts to etcd.
func (g *Guard) Append(ctx context.Context, rows []engine.Row) error {
	failure := g.journal.AppendBatches(ctx, rows, g.nextBatches())
	for i := range rows {
		n := rows[i].Slot
		if slot.ErrorFor(failure, n) != nil {
			continue
		}
		w := &g.writers[slot.ShardOf(n, len(g.writers))]
		w.acknowledged = w.number
		if rows[i].Finish.Seq != 0 { // the others are still in etcd
			w.own.last, w.own.slots[n] = w.number, w.number
		}
	}
	var changed []*receipt
	for i := range g.writers {
		w := &g.writers[i]
		if first, _ := slot.ShardRange(i, len(g.writers)); errors.Is(slot.ErrorFor(failure, first), journal.ErrBatchLost) {
			g.log.Error("the journal has lost acknowledged rows; unknown gids may be refused", "database", i, "next", "lockstep journal check")
			g.startWriter(i)
		} else if w.own.last == w.number {
			changed = append(changed, new(w.own))
		}
	}
	if err := putReceipts(ctx, g.etcd, changed...); err != nil {
		return errors.Join(err, failure) // This error is not partial, so no record leaves etcd.
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range changed {
		g.receipts[r.writer] = r
	}
	return failure
}

// Check returns an error if slot n has lost rows.
func (g *Guard) Check(ctx context.Context, n int, taken uint64) error {
	receipts, err := g.receiptsFor(ctx, n, taken)
	if err != nil || len(receipts) == 0 {
		return err
	}
	database := slot.ShardOf(n, len(g.counters))
	read, _, err := g.counters[database].Read(ctx, nil) // after the receipts, which may otherwise be ahead
	if err != nil {
		return err
	}
	counters := read[""]
	for _, r := range receipts {
		if r.slots[n] <= counters[r.writer] {
			continue
		}
		stored, err := g.etcd.Get(ctx, keyOf(r.writer), clientv3.WithCountOnly())
		if err != nil {
			return fmt.Errorf("read a journal receipt: %w", err)
		}
		if stored.Count > 0 {
			if err := g.journal.Databases()[database].RequirePrimary(ctx); err != nil {
				return fmt.Errorf("%w: %w", engine.ErrUnavailable, err)
			}
			return lossError(n)
		}
		g.mu.Lock()
		delete(g.receipts, r.writer) // accepted or trimmed
		g.mu.Unlock()
	}
	return nil
}

// lossError is the slot that has lost rows. Clients may retry, as after engine.ErrUnavailable.
type lossError int

func (n lossError) Error() string {
	return fmt.Sprintf("the journal has lost finished transactions of slot %d, so an unknown gid may not be new; run `lockstep journal check`", int(n))
}

func (lossError) Unwrap() error { return engine.ErrUnavailable }

// receiptsFor returns the receipts that name slot n. Only the holder deletes a slot's records, so one read per term is enough.
func (g *Guard) receiptsFor(ctx context.Context, n int, taken uint64) ([]*receipt, error) {
	g.mu.Lock()
	loaded, revision := g.loadedFor[n] == taken, g.revision
	g.mu.Unlock()
	var changed []*receipt
	if !loaded {
		var err error
		if changed, revision, err = readReceipts(ctx, g.etcd, revision); err != nil {
			return nil, err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range changed {
		if cached := g.receipts[r.writer]; cached == nil || cached.last < r.last {
			g.receipts[r.writer] = r
		}
	}
	g.loadedFor[n], g.revision = taken, revision
	return slices.DeleteFunc(slices.Collect(maps.Values(g.receipts)), func(r *receipt) bool { return r.slots[n] == 0 }), nil
}

// Find returns the slots that have lost rows.
func (g *Guard) Find(ctx context.Context) (Loss, error) {
	loss, _, err := g.findOnPrimary(ctx)
	return loss, err
}

// findOnPrimary fails if rows are missing on a standby, which may only not have replayed them yet.
func (g *Guard) findOnPrimary(ctx context.Context) (Loss, []int64, error) {
	if loss, writers, err := find(ctx, g.etcd, g.journal.Databases(), batchesOf); err != nil || len(writers) == 0 {
		return loss, writers, err
	}
	if err := g.journal.RequirePrimary(ctx); err != nil {
		return Loss{}, nil, err
	}
	return find(ctx, g.etcd, g.journal.Databases(), batchesOf) // The first read may have preceded the promotion.
}

// Accept deletes the evidence of the loss and returns the slots that accept unknown gids again.
func (g *Guard) Accept(ctx context.Context) (Loss, error) {
	loss, writers, err := g.findOnPrimary(ctx)
	for _, writer := range writers {
		if _, err := g.etcd.Delete(ctx, keyOf(writer)); err != nil {
			return Loss{}, fmt.Errorf("delete a journal receipt: %w", err)
		}
	}
	return loss, err
}

// FindAt is Find for a journal that is not open. It changes nothing.
func FindAt(ctx context.Context, journalURLs []string, etcd clientv3.KV) (Loss, error) {
	loss, _, err := find(ctx, etcd, journalURLs, journal.ReadBatches)
	return loss, err
}

func batchesOf(ctx context.Context, db *journal.Journal) (map[int64]int64, error) {
	return db.Batches(ctx)
}

// find compares each slot with the counters of its own database. A receipt from before a split has slots of several.
func find[D any](ctx context.Context, etcd clientv3.KV, databases []D, batches func(context.Context, D) (map[int64]int64, error)) (loss Loss, writers []int64, err error) {
	receipts, _, err := readReceipts(ctx, etcd, 0)
	if loss.Slots = []int{}; err != nil || len(receipts) == 0 {
		return loss, nil, err
	}
	counters := make([]map[int64]int64, len(databases))
	for i, db := range databases {
		if counters[i], err = batches(ctx, db); err != nil {
			return Loss{}, nil, err
		}
	}
	for _, r := range receipts {
		before := len(loss.Slots)
		for n, number := range &r.slots {
			if number > 0 && number > counters[slot.ShardOf(n, len(counters))][r.writer] {
				loss.Slots = append(loss.Slots, n)
			}
		}
		if len(loss.Slots) > before {
			writers = append(writers, r.writer)
			loss.extendTo(r.writer >> randomBits)
		}
	}
	slices.Sort(loss.Slots)
	loss.Slots = slices.Compact(loss.Slots)
	return loss, writers, nil
}

// Trim deletes the receipts and counters of writers whose rows are all older than keep.
func (g *Guard) Trim(ctx context.Context, keep time.Duration) error {
	below := firstWriterAt(time.Now().Add(-keep).Add(-2 * writerLifetime))
	clusters, err := g.clusters() // A receipt that outlived its counter in any cluster would look like a loss.
	if err != nil {
		return err
	}
	for _, etcd := range clusters {
		if _, err := etcd.Delete(ctx, keyOf(0), clientv3.WithRange(keyOf(below))); err != nil {
			return fmt.Errorf("delete old journal receipts: %w", err)
		}
	}
	g.mu.Lock()
	maps.DeleteFunc(g.receipts, func(writer int64, _ *receipt) bool { return writer < below })
	g.mu.Unlock()
	return g.journal.DeleteBatches(ctx, below)
}
