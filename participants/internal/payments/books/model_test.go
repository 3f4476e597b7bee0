// The exploration is sequential, so the race detector would only multiply its time and memory.

//go:build !race

package books

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file is a model of one merchant's documents in two regions. They change only through the store's real branch.

const (
	merchant = "shop"
	east     = 0
	west     = 1
)

// The merchant's two payments are from the first day. It is now the fourth.
var (
	firstDay = time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)
	payments = []core.Entry{
		{ID: "first", Question: "first", Merchant: merchant, Currency: "CNY", Amount: 100, AtMS: firstDay.UnixMilli()},
		{ID: "second", Question: "second", Merchant: merchant, Currency: "CNY", Amount: 200, AtMS: firstDay.UnixMilli()},
	}
)

// set has one bit for each payment, or for each change of a history.
type set uint64

func (s set) has(i int) bool { return s&(1<<i) != 0 }

// history has every committed change, in order. Equal histories share one pointer.
type history struct {
	changes []store.Change
	longer  map[string]*history
	folded  map[set]map[string]store.Account
}

func newHistory(changes []store.Change) *history {
	return &history{changes, map[string]*history{}, map[set]map[string]store.Account{}}
}

func (h *history) with(changes []store.Change) *history {
	key := string(store.Encode(changes))
	if h.longer[key] == nil {
		h.longer[key] = newHistory(slices.Concat(h.changes, changes))
	}
	return h.longer[key]
}

func (h *history) all() set { return 1<<len(h.changes) - 1 }

func (h *history) batches() (found set) {
	for i, c := range h.changes {
		if kind, _, _ := store.Split(c.Account); kind == store.KindBatch {
			found |= 1 << i
		}
	}
	return found
}

// documents returns the accounts of a database that has some of the changes.
func (h *history) documents(applied set) map[string]store.Account {
	if h.folded[applied] == nil {
		accounts := map[string]store.Account{}
		for i, c := range h.changes {
			if a := accounts[c.Account]; applied.has(i) {
				store.Branch.Try(&a, c)
				store.Branch.Confirm(&a, c)
				accounts[c.Account] = a
			}
		}
		h.folded[applied] = accounts
	}
	return h.folded[applied]
}

// database is one region's. It has both the orders and the documents.
type database struct {
	applied        set
	orders, outbox set
	verified       int64
}

// restoration is the progress of a restore of east's database.
type restoration uint8

const (
	noBackup restoration = iota
	backedUp
	// refused means that the witnesses have noticed the restore, so the database serves no read and no call.
	refused
	// unnoticed means that no witness knows better. The database serves its outdated documents.
	unnoticed
	repaired
)

// world is one state of the model.
type world struct {
	history   *history
	databases [2]database
	home      int
	// made has the payments that were ever acknowledged, and lost those that a region has lost with its disks.
	made, lost  set
	backup      database
	restoration restoration
	// wasUnnoticed stays set after the repair.
	wasUnnoticed bool
	processes    [2]processState
	faults       int // that may still happen
}

func (w *world) guard(region int) error {
	if region == east && w.restoration == refused {
		return store.ErrUnavailable
	}
	return nil
}

func (w *world) documents(region int) map[string]store.Account {
	return w.history.documents(w.databases[region].applied)
}

// booked is table gateway_booked.
func (w *world) booked(region int) (accounts map[string]string, numbers map[int64]bool) {
	accounts, numbers = map[string]string{}, map[int64]bool{}
	for _, account := range slices.Sorted(maps.Keys(w.documents(region))) {
		ids, before := Index{}.Booked(account, w.documents(region)[account].Record)
		for i, id := range ids {
			accounts[id], numbers[before+int64(i)+1] = account, true
		}
	}
	return accounts, numbers
}

// commit is a global transaction in the home. With slowBatch, the batch's confirm is still in flight afterwards.
func (w *world) commit(changes []store.Change, slowBatch bool) error {
	if err := w.guard(w.home); err != nil {
		return err
	}
	for _, c := range changes {
		if store.Branch.Check(w.documents(w.home)[c.Account], c) != nil {
			return store.ErrConflict
		}
	}
	before := w.history.all()
	w.history = w.history.with(changes)
	added := w.history.all() &^ before
	if slowBatch {
		added &^= w.history.batches()
	}
	w.databases[w.home].applied |= added
	return nil
}

// receive writes orders, which lists their entries.
func (db *database) receive(orders set) {
	db.outbox |= orders &^ db.orders
	db.orders |= orders
}

// catchUp is replication, or the repair of a restored database.
func (w *world) catchUp(region int) {
	w.databases[region].applied = w.history.all()
	w.databases[region].receive(w.made &^ w.lost)
}

func itemsOf(which set) (items []outbox.Item) {
	for i, e := range payments {
		if which.has(i) {
			items = append(items, outbox.Item{Merchant: merchant, ID: e.ID, Account: e.ID, AtMS: e.AtMS})
		}
	}
	return items
}

func setOf(items []outbox.Item) (found set) {
	for _, item := range items {
		found |= 1 << slices.IndexFunc(payments, func(e core.Entry) bool { return e.ID == item.ID })
	}
	return found
}

// process runs the real Keeper on the model. The Keeper's calls depend only on its earlier answers, so a process is suspended by
// failing its first call without an answer, and resumed by running it again from the start.
type process struct {
	// Store has only its pure methods.
	*store.Store
	*terms
	// BalanceEntries is nil. Booking must use only the methods that process has.
	BalanceEntries
	region  int
	answers []answer
	// next is the call without an answer.
	next *call
}

// answer has its value in JSON, so that each run gets a copy.
type answer struct {
	value string
	err   error
}

type call struct {
	name    string
	perform func(*world) answer
	// changes are those of a Commit.
	changes []store.Change
}

var errSuspended = errors.New("the process is suspended")

func ask[T any](p *process, name string, perform func(*world, *database) (T, error)) (value T, _ error) {
	if len(p.answers) > 0 {
		a := p.answers[0]
		p.answers = p.answers[1:]
		return value, cmp.Or(a.err, json.Unmarshal([]byte(a.value), &value))
	}
	if p.next == nil {
		p.next = &call{name: name, perform: func(w *world) answer {
			value, err := perform(w, &w.databases[p.region])
			return answer{string(store.Encode(value)), err}
		}}
	}
	return value, errSuspended
}

func do(p *process, name string, perform func(*world, *database) error) error {
	_, err := ask(p, name, func(w *world, db *database) (any, error) { return nil, perform(w, db) })
	return err
}

func (p *process) keeper() *Keeper {
	k := &Keeper{
		Store: p, Settings: p.terms, Balances: p, Log: slog.New(slog.DiscardHandler),
		Outboxes: func(visit func(Outbox) error) error { return visit(p) },
		Since:    func(context.Context) (int64, bool, error) { return 0, true, nil },
		CheckStores: func(context.Context) error {
			return do(p, "checks its databases", func(w *world, _ *database) error { return w.guard(p.region) })
		},
	}
	k.Shortened.BookingWait = -1
	return k
}

func (p *process) Read(_ context.Context, ids ...string) ([]store.Account, error) {
	return ask(p, "reads in the home", func(w *world, _ *database) (found []store.Account, _ error) {
		for _, id := range ids {
			found = append(found, w.documents(w.home)[id])
		}
		return found, w.guard(w.home)
	})
}

func (p *process) Commit(_ context.Context, changes ...store.Change) error {
	isNext := p.next == nil
	err := do(p, "commits "+changes[1].Account, func(w *world, _ *database) error { return w.commit(changes, false) })
	if isNext && p.next != nil {
		p.next.changes = changes
	}
	return err
}

func (p *process) LocalAll(_ context.Context, ids []string) (map[string]replicated.Reading[store.Account], error) {
	if len(ids) == 0 {
		return nil, nil
	}
	return ask(p, "reads "+ids[0], func(w *world, _ *database) (map[string]replicated.Reading[store.Account], error) {
		found := map[string]replicated.Reading[store.Account]{}
		for _, id := range ids {
			found[id] = replicated.Reading[store.Account]{State: w.documents(p.region)[id], Home: w.home == p.region}
		}
		return found, w.guard(p.region)
	})
}

func (p *process) Scan(_ context.Context, _ string, _ []any, visit func(string, store.Account) error) error {
	found, err := ask(p, "scans the batches", func(w *world, _ *database) (map[string]store.Account, error) { return w.documents(p.region), nil })
	for id, a := range found {
		err = errors.Join(err, visit(id, a))
	}
	return err
}

func (p *process) Booked(_ context.Context, ids []string) (map[string]string, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	return ask(p, "looks up booked entries", func(w *world, _ *database) (map[string]string, error) {
		found, _ := w.booked(p.region)
		maps.DeleteFunc(found, func(id, _ string) bool { return !slices.Contains(ids, id) })
		return found, nil
	})
}

var errLostRows = errors.New("gateway_booked has lost rows")

// CheckBooked counts only the rows after the last one that is older than the entries. The model takes the worst case:
// that is the last row of all.
func (p *process) CheckBooked(_ context.Context, _ string, entries, _ int64) error {
	return do(p, "counts booked entries", func(w *world, _ *database) error {
		if _, numbers := w.booked(p.region); entries > 0 && !numbers[entries] {
			return errLostRows
		}
		return nil
	})
}

// Verified forgets the positions of relisting, which only save work.
func (p *process) Verified(_ context.Context, keys []string) (map[string]int64, error) {
	if keys[0] != merchant {
		return map[string]int64{}, nil
	}
	return ask(p, "reads its verified batches", func(_ *world, db *database) (map[string]int64, error) {
		return map[string]int64{merchant: db.verified}, nil
	})
}

func (p *process) SetVerified(_ context.Context, batches map[string]int64) error {
	n, isMerchants := batches[merchant]
	if !isMerchants {
		return nil
	}
	return do(p, "stores its verified batches", func(_ *world, db *database) error { db.verified = n; return nil })
}

func (p *process) Page(context.Context, outbox.Item, int) ([]outbox.Item, error) {
	return ask(p, "reads its outbox", func(_ *world, db *database) ([]outbox.Item, error) { return itemsOf(db.outbox), nil })
}

func (p *process) Remove(_ context.Context, items []outbox.Item) error {
	if len(items) == 0 {
		return nil
	}
	return do(p, "removes booked items", func(_ *world, db *database) error { db.outbox &^= setOf(items); return nil })
}

func (p *process) Derive(context.Context, int64, int64) (outbox.Derived, error) {
	return ask(p, "derives its items", func(w *world, db *database) (outbox.Derived, error) {
		return outbox.Derived{Items: itemsOf(db.orders), NextMS: math.MaxInt64}, w.guard(p.region)
	})
}

func (p *process) Unlisted(_ context.Context, items []outbox.Item, _ int64) ([]outbox.Item, error) {
	return ask(p, "looks for lost items", func(_ *world, db *database) ([]outbox.Item, error) { return itemsOf(setOf(items) &^ db.outbox), nil })
}

func (p *process) Replace(_ context.Context, items []outbox.Item) error {
	return do(p, "lists items again", func(_ *world, db *database) error { db.outbox |= setOf(items); return nil })
}

func (p *process) DurableEntries(_ context.Context, items []outbox.Item) ([]core.Entry, error) {
	return ask(p, "asks which entries are durable", func(w *world, db *database) ([]core.Entry, error) {
		var entries []core.Entry
		var replies []*client.AccountValue
		for i, e := range payments {
			if (setOf(items) & db.orders).has(i) {
				entries = append(entries, e)
			}
			for region, name := range []string{"east", "west"} {
				isPosted := w.databases[region].orders.has(i) && w.guard(region) == nil
				replies = append(replies, &client.AccountValue{Account: e.Question, Region: name, Value: store.Encode(isPosted)})
			}
		}
		return core.DurableAmong(entries, replies), w.guard(p.region)
	})
}

// The model has no income from before the books, so nothing calls these.

func (*process) DropBefore(context.Context, int64) error { return errors.ErrUnsupported }

func (*process) Relist(context.Context, string, string) ([]string, string, error) {
	return nil, "", errors.ErrUnsupported
}

func (*process) Income(context.Context, string) (string, int64, error) {
	return "", 0, errors.ErrUnsupported
}

// terms never change. The merchant pays no fee.
type terms struct{ settings *settings.Settings }

func (t *terms) Current(context.Context) (*settings.Settings, error) { return t.settings, nil }

func (t *terms) Merchant(context.Context, string) (*settings.Merchant, error) {
	return settings.DefaultMerchant(merchant, "CNY"), nil
}

func (t *terms) FetchMerchant(ctx context.Context, id string) (*settings.Merchant, error) {
	return t.Merchant(ctx, id)
}

func (t *terms) History(ctx context.Context, id string, _ int64) (settings.History, error) {
	m, err := t.Merchant(ctx, id)
	return settings.History{{Merchant: m}}, err
}

func (*terms) AddDefaultMerchant(context.Context, string, string) error { return errors.ErrUnsupported }
