// Package books keeps each merchant's book: it books payments and refunds of all methods, and settles them.
//
// booking.go argues that no entry is booked twice or lost. settlement.go pays each cycle once. explore_test.go checks both in every
// order of two processes, with a database that is restored from a backup.
package books

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// Keeper is safe for concurrent use.
type Keeper struct {
	Store    Documents
	Settings Terms
	Balances BalanceEntries
	// Outboxes visits the lists of unbooked entries, also after a failure. ChannelOutbox is the one with the channel payments.
	Outboxes      func(visit func(Outbox) error) error
	ChannelOutbox Outbox
	Movements     MovementsFunc
	// ChannelEntries returns the entries of a stored channel payment. Listing finds them; it is nil in the command gateway.
	ChannelEntries func(store.Account) ([]accounting.Entry, error)
	Listing        *listing.Index
	// CatchUp is store.Store.CatchUp.
	CatchUp func(ctx context.Context, kind string, fromMS int64) error
	// Since returns the time from which entries are booked without an operator; see adoption.go. Nothing is booked while ok is false.
	Since func(context.Context) (fromMS int64, ok bool, _ error)
	// CheckStores fails unless this region's databases are current. An outdated list would book an entry again.
	CheckStores func(context.Context) error
	// Comparisons returns what day end has compared. It is nil in the command gateway.
	Comparisons func(*settings.Settings) FindGap
	// Withholding is dayend.Closer.Withholding. It is nil in the command gateway.
	Withholding func(ctx context.Context, c *settings.Settings, merchant string) (accounting.Counters, error)
	// PayoutLimits is refundlimit.Guard.PayoutLimits. It is nil in the command gateway.
	PayoutLimits func(ctx context.Context, merchant string) (most func(currency string) int64, _ []store.Change, _ error)
	// Notify sends the notices that are due, and returns their new states.
	Notify func(context.Context, messages.Notices) (messages.Notices, error)
	// Booked, if not nil, receives the messages of each batch that this process has committed.
	Booked func([]messages.Message)
	Log    *slog.Logger
	// Shortened replaces those constants in tests.
	Shortened struct{ BookingWait, RelistAfter time.Duration }

	booking sync.Mutex // held during a round of booking
	// unchecked has the spans that relisting must still check, by positionKey.
	unchecked sync.Map
}

// MovementsFunc returns the merchant of a stored channel payment, and its messages. hasClaim means that they are booked whatever their age.
type MovementsFunc func(store.Account) (merchant string, hasClaim bool, _ []messages.Message, _ error)

// Documents is the part of store.Store that the books use.
type Documents interface {
	store.Editor
	messages.LocalReader
	LocalAll(ctx context.Context, ids []string) (map[string]replicated.Reading[store.Account], error)
	Scan(ctx context.Context, clause string, args []any, visit func(id string, a store.Account) error) error
	Size(changes ...store.Change) int
	Booked(ctx context.Context, ids []string) (map[string]string, error)
	CheckBooked(ctx context.Context, merchant string, entries, fromMS int64) error
	Verified(ctx context.Context, merchants []string) (map[string]int64, error)
	SetVerified(ctx context.Context, batches map[string]int64) error
	Now() time.Time
	Clock() time.Time
}

// Terms is the part of settings.Source that the books use.
type Terms interface {
	Current(ctx context.Context) (*settings.Settings, error)
	Merchant(ctx context.Context, id string) (*settings.Merchant, error)
	History(ctx context.Context, id string, fromMS int64) (settings.History, error)
	AddDefaultMerchant(ctx context.Context, name, currency string) error
	FetchMerchant(ctx context.Context, id string) (*settings.Merchant, error)
}

// BalanceEntries is the part of balance.Service that the books use.
type BalanceEntries interface {
	Entries(ctx context.Context, items []outbox.Item) ([]core.Entry, error)
	DurableEntries(ctx context.Context, items []outbox.Item) ([]core.Entry, error)
	Relist(ctx context.Context, merchant, after string) (ids []string, next string, _ error)
	ReservedItems(ctx context.Context, orders []string) (map[string][]inventory.Item, error)
	Unposted(ctx context.Context) (sums map[string]int64, hasImports bool, _ error)
	EachEntry(ctx context.Context, visit func([]core.Entry) error) error
	Income(ctx context.Context, id string) (currency string, net int64, _ error)
}

// Outbox is the part of outbox.Outbox that the books use.
type Outbox interface {
	Page(ctx context.Context, after outbox.Item, limit int) ([]outbox.Item, error)
	Remove(ctx context.Context, items []outbox.Item) error
	DropBefore(ctx context.Context, atMS int64) error
	Derive(ctx context.Context, fromMS, beforeMS int64) (outbox.Derived, error)
	Unlisted(ctx context.Context, items []outbox.Item, fromMS int64) ([]outbox.Item, error)
	Replace(ctx context.Context, items []outbox.Item) error
}

// Totals is a merchant's book as its home has it.
type Totals struct {
	LastCycle string
	// Balances are by account and currency.
	Balances map[string]map[string]int64
	// Income is the booked balance payments less their refunds.
	Income int64
	// Hold is nil unless payouts are held.
	Hold  *accounting.Author
	Holds []Hold
	// IsChanging means that a batch, settlement or hold is being committed.
	IsChanging bool
}

// Totals is empty for a merchant without a book.
func (s *Keeper) Totals(ctx context.Context, merchant string) (Totals, error) {
	head, a, err := store.Load[book](ctx, s.Store, store.BookAccount(merchant))
	held, holdsErr := holdsOf(head, a.Counters)
	return Totals{head.LastCycle, accounting.Counters(a.Counters).Balances(), a.Counters[counterIncome], held.first(), held, a.Pending > 0}, cmp.Or(err, holdsErr)
}

// EntriesIn counts the entries in a stored book's batches.
func EntriesIn(book store.Account) int64 { return book.Counters[counterEntries] }
