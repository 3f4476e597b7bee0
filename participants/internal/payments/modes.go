package payments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file has the older modes. serve --replicated has only the balances, and gateway has everything else. A deployment that
// changes to payments works as those two did until it is joined. The other packages see only the functions that this file gives them.

// BalancesOnly returns the options of serve --replicated.
func BalancesOnly() balance.Options { return balance.Options{Format: format.Shop} }

// OpenGatewayOnly is Open for the command gateway.
func OpenGatewayOnly(ctx context.Context, c Config, p *branch.Participant) (*Service, error) {
	s := &Service{Config: c, participant: p}
	return s, s.wire(ctx, nil)
}

// joining records that every process serves balances and channels together (docs/adr/0014-one-payment-service.md). It never changes.
type joining struct {
	At time.Time `json:"at"`
	// BookFromMS is 0 in a new deployment. Balance income from before it may have been paid out in another way; see books/adoption.go.
	BookFromMS int64 `json:"book_from_ms"`
}

var joiningAccount = store.SharedAccount(store.KindJoining, "all")

// joined returns nil until both participants have the joined data format. Until then, each works as its older service does.
func (s *Service) joined(ctx context.Context) (*joining, error) {
	if j := s.joining.Load(); j != nil || s.Balances == nil {
		return j, nil
	}
	local, _, err := s.store.Local(ctx, joiningAccount)
	if err != nil {
		return nil, err
	}
	j, err := store.Decode[*joining](local)
	if err == nil && j == nil {
		j, err = s.join(ctx)
	}
	if err != nil || j == nil {
		return nil, err
	}
	s.joining.Store(j)
	return j, nil
}

// join stores the joining, and default settings if there are none.
func (s *Service) join(ctx context.Context) (j *joining, err error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	// A gateway that has not switched must not depend on the settings' home. An empty database says nothing about the deployment.
	local, _, readErr := s.store.Local(ctx, store.SettingsAccount)
	marked, err := s.store.IsMarked(ctx)
	if err := cmp.Or(readErr, err); err != nil || local.Version > 0 && !marked {
		return nil, err
	}
	if ready, err := s.store.IsJoined(ctx, joiningAccount); !ready {
		return nil, err
	}
	if ready, err := s.Balances.HasFormat(ctx, core.JoinedFormat); !ready {
		return nil, err
	}
	hasHistory, err := s.Balances.HasPayments(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for earlier payments: %w", err)
	}
	defaults, err := settings.Parse(`{"version":1,"zone":"UTC","channels":{}}`)
	if err != nil {
		return nil, err
	}
	select { // The background jobs all get here at once. Without turns, all but one would leave an aborted transaction.
	case s.joinTurn <- struct{}{}:
		defer func() { <-s.joinTurn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: the default settings are not stored yet: %w", store.ErrUnavailable, ctx.Err())
	}
	err = store.Retry(ctx, func() error {
		stored, err := s.store.Read(ctx, joiningAccount, store.SettingsAccount)
		if err != nil {
			return err
		}
		if j, err = store.Decode[*joining](stored[0]); err != nil || j != nil {
			return err
		}
		if stored[0].Pending > 0 {
			return fmt.Errorf("%w: another process is storing the default settings", store.ErrConflict)
		}
		j = &joining{At: s.store.Clock()}
		if hasHistory {
			j.BookFromMS = j.At.UnixMilli()
		}
		changes := []store.Change{s.store.Write(joiningAccount, stored[0], j)}
		if stored[1].Version == 0 {
			changes = append(changes, s.store.Write(store.SettingsAccount, stored[1], defaults))
		}
		return s.store.Commit(ctx, changes...)
	})
	return j, err
}

func notJoined(what string) error {
	return problem.Conflict("not_joined", "", "%s require lockstep-participants payments in every region, and --upgrade-format for both of its participants", what)
}

func (s *Service) whenJoined(f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		if j, err := s.joined(r.Context()); j == nil {
			return nil, cmp.Or(err, notJoined("these routes"))
		}
		return f(r)
	}
}

// isAudited reports whether the deployment is joined and has core.AuditedFormat. No older process runs then, so it also permits the
// documents' fields that such a process would drop or refuse.
func (s *Service) isAudited(ctx context.Context) (bool, error) {
	if s.audited.Load() {
		return true, nil
	}
	if j, err := s.joined(ctx); j == nil {
		return false, err
	}
	hasFormat, err := s.Balances.HasFormat(ctx, core.AuditedFormat)
	if hasFormat {
		s.audited.Store(true)
	}
	return hasFormat, err
}

func (s *Service) requireAudited(ctx context.Context, feature string) error {
	if isAudited, err := s.isAudited(ctx); isAudited || err != nil {
		return err
	}
	return problem.Conflict("old_format", "", "%s requires lockstep-participants payments with data format %d; upgrade every process, "+
		"then run lockstep participant set NAME --upgrade-format for both of its participants", feature, core.AuditedFormat)
}

func (s *Service) whenAudited(f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		if err := s.requireAudited(r.Context(), "this route"); err != nil {
			return nil, err
		}
		return f(r)
	}
}

// needsJoining reports whether a gateway without balances could not use the settings.
func needsJoining(c *settings.Settings) bool {
	return len(c.Subscribers) > 0 || c.ManualDayEnd || c.Mentions("method") && c.Mentions("'balance'", `"balance"`)
}

// MerchantID returns the id under which the documents have a merchant that an operator names.
func (s *Service) merchantID(name string) string {
	if s.Balances == nil || name == "" {
		return name
	}
	return settings.MerchantID(name)
}

func (s *Service) storeDefaults(ctx context.Context) error {
	_, err := s.joined(ctx)
	return err
}

func (s *Service) bookingSince(ctx context.Context) (fromMS int64, ok bool, _ error) {
	j, err := s.joined(ctx)
	if j == nil {
		return 0, false, err
	}
	return j.BookFromMS, true, nil
}

func (s *Service) joinedAt() (_ time.Time, ok bool) {
	if j := s.joining.Load(); j != nil {
		return j.At, true
	}
	return time.Time{}, false
}

func (s *Service) screensBalances(ctx context.Context) (bool, error) {
	fromMS, ok, err := s.bookingSince(ctx)
	if ok && s.store.Now().UnixMilli() < fromMS { // The payment would count as earlier income.
		return false, errors.New("this process's clock is behind the time at which the services were joined")
	}
	return ok, err
}

// sharedOrders implements gateway.Balances.
type sharedOrders struct{ service *Service }

func (o sharedOrders) CanClaim() error {
	if o.service.joining.Load() == nil {
		return notJoined("top-ups and payments of reservations")
	}
	return nil
}

func (o sharedOrders) StakeBranches(before, after core.Stake) ([]client.Branch, error) {
	if o.service.Balances == nil {
		return nil, notJoined("changes to this payment")
	}
	return o.service.Balances.StakeBranches(before, after), nil
}

func (o sharedOrders) CheckTopUp(ctx context.Context, buyer, currency string, amount int64) (claimsBuyer bool, _ error) {
	return o.service.Balances.CheckTopUp(ctx, buyer, currency, amount)
}

func (o sharedOrders) CheckReservation(ctx context.Context, merchant, orderNo, id string) error {
	return o.service.Balances.CheckReservation(ctx, merchant, orderNo, id)
}

func (o sharedOrders) CheckUnreserved(ctx context.Context, merchant, orderNo string) error {
	return o.service.Balances.CheckUnreserved(ctx, merchant, orderNo)
}

func (o sharedOrders) IsAudited(ctx context.Context) (bool, error) { return o.service.isAudited(ctx) }

func (o sharedOrders) RequireAudited(ctx context.Context, feature string) error {
	return o.service.requireAudited(ctx, feature)
}

func (o sharedOrders) PayerHistory(merchant, payer string) risk.SharedHistory {
	return o.service.Balances.Uses(merchant, payer)
}
