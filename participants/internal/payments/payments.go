// Package payments wires the payment service (docs/payments.md). It has the routes, the background jobs and the older modes.
// Everything else is in the packages below it, none of which imports this one:
//
//	core      decides each request on buyers' balances; pure
//	balance   serves those requests, and keeps their accounts in SQL
//	gateway   takes payments through external channels
//	risk      applies the risk rules to every method
//	books     books and settles the merchants' income
//	listing   indexes the payments for lists
//	messages  notifies merchants and subscribers
//	adjust    posts chargebacks and other adjustments
//	refundlimit bounds the debt that refunds may cause
//	daily     reports the platform's books
//	trail     stores the audit trail
//	history   judges a payment by all of its statements; pure
//	dayend    reconciles the channels, and starts the settlement
//
// The service is two participants. One has the balances, and the other the documents of package store.
package payments

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/adjust"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/daily"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/dayend"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/refundlimit"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
	"github.com/lockstep-tx/lockstep/region/encryption"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Config has the dependencies of everything except the balances.
type Config struct {
	// Name is the registry's name for the participant that has the documents.
	Name        string
	Coordinator store.Coordinator
	Channels    map[string]channel.Channel
	// Mappings has the layout of each channel's statements.
	Mappings map[string]*channelfile.Mapping
	// BankMapping describes the statements of the platform's bank account. It may be nil.
	BankMapping *channelfile.Mapping
	// SigningKey returns the key for notifications and for calls of the scoring hook. PublicHandler requires it.
	SigningKey func() ed25519.PrivateKey
	// NextSigningKey returns a second key that signs them during a rotation. The function and its result may be nil.
	NextSigningKey func() ed25519.PrivateKey
	// Publish writes messages to a Kafka topic, and returns once it has all of them. It may be nil.
	Publish func(ctx context.Context, topic string, keys []string, values [][]byte) error
	Log     *slog.Logger
	// CheckEveryPosting is replicated.Table.CheckEveryPosting, for the documents and the balances.
	CheckEveryPosting bool
	// Keyset encrypts card tokens. It may be nil.
	Keyset *encryption.Keyring
	// CopyMayCall lists what the service may call if its database is a restored copy: channel=NAME, topic=NAME, host=HOST, or *.
	CopyMayCall []string
}

// LoadBankMapping reads Config.BankMapping.
func LoadBankMapping(path string, channels map[string]channel.Channel) (*channelfile.Mapping, error) {
	switch m, err := channelfile.LoadMapping(path); {
	case err != nil:
		return nil, err
	case m.Kind != channelfile.Bill || m.Source.URL == "":
		return nil, errors.New("the mapping needs the kind bill and a source")
	case channels[m.Channel] != nil:
		return nil, fmt.Errorf("the mapping's channel %q is the name of a payment channel; choose another", m.Channel)
	default:
		return m, nil
	}
}

// Service is one process of the payment service. It is safe for concurrent use.
type Service struct {
	Config
	// Balances is nil after OpenGatewayOnly.
	Balances *balance.Service
	Settings *settings.Source

	participant  *branch.Participant
	store        *store.Store
	gateway      *gateway.Service
	risk         risk.Checker
	books        *books.Keeper
	messages     *messages.Sender
	dayEnd       *dayend.Closer
	adjustments  *adjust.Service
	refundLimits *refundlimit.Guard
	reports      *daily.Reporter
	audited      atomic.Bool
	tasks        *tasks.Pool
	metrics      *metrics
	joining      atomic.Pointer[joining]
	limits       rateLimits
	joinTurn     chan struct{} // held while the joining is stored
	pause        recheck.Pause // nil except in tests
}

// Open creates the tables and registers the branches. It opens the balances first, so that a database which they refuse stays
// unchanged. The caller closes what the two functions open. Call Run for the background work.
func Open(ctx context.Context, c Config, openBalances func(balance.Options) (*balance.Service, error), openParticipant func() (*branch.Participant, error)) (*Service, error) {
	s := &Service{Config: c}
	var err error
	options := balance.Options{
		Format: format.AuditedShop, CheckEveryPosting: c.CheckEveryPosting, SenderOf: problem.OperatorOf,
		Screen: s.screen, Limit: s.limitBalancePayment, CheckClose: s.checkClose, CheckName: refuseReservedName, CheckReserve: s.checkReserve,
		LimitRefund: s.limitBalanceRefund, BindTransferKey: s.bindTransferKey, RecordStatus: s.recordStatus,
	}
	if s.Balances, err = openBalances(options); err != nil {
		return nil, err
	}
	if s.participant, err = openParticipant(); err != nil {
		return nil, err
	}
	return s, s.wire(ctx, books.Index{Movements: gateway.Movements})
}

// wire gives each part what it uses.
func (s *Service) wire(ctx context.Context, index store.Index) (err error) {
	s.joinTurn = make(chan struct{}, 1)
	s.participant.ReportInvariants(s.invariants)
	if s.store, err = store.New(ctx, s.Name, s.participant, s.Coordinator, index, s.CheckEveryPosting); err != nil {
		return err
	}
	if index != nil {
		if err := s.store.OpenListing(ctx, itemsOf, s.Log); err != nil {
			return err
		}
	}
	s.metrics = newMetrics(s)
	signer := signing.NewClient(s.signingKeys, tasks.MaxPerLane)
	if err := s.confineIfCopy(ctx, signer); err != nil {
		return err
	}
	s.Settings = settings.NewSource(s.store, s.storeDefaults)
	s.tasks = tasks.NewPool(messages.LaneOf, s.Log)
	s.risk = risk.Checker{Client: signer, Failures: new(risk.Failures), Log: s.Log}
	s.messages = &messages.Sender{Store: s.store, Settings: s.Settings, Client: signer, Publish: s.Publish, Log: s.Log}
	s.gateway = &gateway.Service{
		Store: s.store, Settings: s.Settings, Channels: s.Channels, Balances: sharedOrders{s}, Risk: s.risk, Notifier: s.messages, Tasks: s.tasks, Log: s.Log,
		Keyset: s.Keyset,
	}
	s.books = &books.Keeper{
		Store: s.store, Settings: s.Settings, Balances: s.Balances, Outboxes: s.outboxesToBook, ChannelOutbox: s.store.Outbox, Movements: gateway.Movements,
		ChannelEntries: gateway.Entries, Listing: s.store.Listing, CatchUp: s.store.CatchUp,
		Since: s.bookingSince, CheckStores: s.checkStores, Notify: s.messages.Deliver, Booked: s.metrics.noteBooked, Log: s.Log,
	}
	s.dayEnd = &dayend.Closer{
		Store: s.store, Settings: s.Settings, Channels: s.Channels, Mappings: s.Mappings, Bank: s.BankMapping, Payments: s.gateway,
		Settle: s.books.SettleAll, Started: s.joinedAt, CheckStores: s.checkStores,
	}
	if s.Balances != nil {
		s.refundLimits = &refundlimit.Guard{Store: s.store, Owed: s.owedTo, Find: s.findRefund}
		s.gateway.LimitRefund = s.refundLimits.Admit
		s.books.Withholding = s.dayEnd.Withholding
		s.books.PayoutLimits = s.refundLimits.PayoutLimits
		s.books.Comparisons = s.dayEnd.Comparisons
		s.adjustments = &adjust.Service{Store: s.store, Settings: s.Settings, Books: s.books, Payments: s.gateway, Balances: s.Balances, Cases: s.dayEnd, Merchant: s.storedMerchant}
		s.reports = &daily.Reporter{
			Store: s.store, Settings: s.Settings, Holdings: s.Balances.Holdings, Backlog: s.books.Backlog,
			Actions: s.actionsBetween, Unreconciled: s.dayEnd.Unreconciled, BankPosition: s.dayEnd.BankPosition, CheckStores: s.checkStores,
		}
		s.dayEnd.KeepZone = s.reports.KeepZone
	}
	s.messages.Terms = s.gateway.Terms
	s.messages.EditNotices = map[string]func(context.Context, string, func(messages.Notices) error) error{store.KindPayment: s.gateway.EditNotices, store.KindSettlement: s.books.EditNotices}
	return nil
}

// signingKeys reads the next key first, so that a concurrent reload that promotes it cannot leave it out.
func (s *Service) signingKeys() (keys signing.Keys) {
	if s.NextSigningKey != nil {
		keys.Next = s.NextSigningKey()
	}
	if s.SigningKey != nil {
		keys.Current = s.SigningKey()
	}
	return keys
}

// screen applies the merchant's settings and the risk rules to a balance payment.
func (s *Service) screen(ctx context.Context, request core.Screen, history balance.Uses) (refusal string, _ error) {
	in, id := request.Payment, request.ID
	if applies, err := s.screensBalances(ctx); !applies {
		return "", err
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return "", err
	}
	merchant := settings.MerchantID(in.Merchant)
	if in.Merchant == core.TransferMerchant {
		transfer := risk.FromBalance(in, merchant, s.store.Clock())
		transfer.Recipient = request.Recipient
		return s.risk.ScreenBalance(ctx, c.Rules(), transfer, id, history)
	}
	if refusal, err := s.screenAlias(ctx, in.Merchant, in.OrderNo); refusal != "" || err != nil {
		return refusal, err
	}
	switch m, err := s.Settings.Merchant(ctx, merchant); {
	case err != nil:
		return "", err
	case m != nil && m.Disabled:
		return "merchant_disabled", nil
	}
	return s.risk.ScreenBalance(ctx, c.Rules(), risk.FromBalance(in, merchant, s.store.Clock()), id, history)
}

// checkClose is a method because the balances are opened before the gateway exists.
func (s *Service) checkClose(ctx context.Context, buyer string) error {
	return s.gateway.CheckNoOpenTopUp(ctx, buyer)
}

// checkReserve covers the top-ups from before data format 6. The order itself refuses a reservation after a later one.
func (s *Service) checkReserve(ctx context.Context, merchant, orderNo string) error {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	p, err := s.gateway.ClaimOf(ctx, settings.MerchantID(merchant), orderNo)
	if p != nil && p.Request.TopUp != "" && !p.Unrelated {
		return problem.Conflict("duplicate_order", "order_no", "the order number belongs to top-up %s", p.ID)
	}
	return err
}
