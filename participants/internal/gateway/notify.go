package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/signing"
)

const notifyTimeout = 10 * time.Second

// event is the body of a notification. Every delivery has the same body.
type event struct {
	ID       string `json:"id"`
	Type     string `json:"type"`
	Merchant string `json:"merchant"`
	Payment  string `json:"payment,omitempty"`
	OrderNo  string `json:"order_no,omitempty"`
	RefundNo string `json:"refund_no,omitempty"`
	Amount   int64  `json:"amount,omitempty"`
	Currency string `json:"currency,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Cycle    string `json:"cycle,omitempty"`
}

func (p *payment) event(kind, id string) event {
	r := p.Request
	return event{ID: id, Type: kind, Merchant: p.Merchant, Payment: p.ID, OrderNo: r.OrderNo, Amount: r.Amount, Currency: r.Currency, Reason: p.Reason}
}

// notice is an event with its delivery. It is committed together with the change that it reports.
type notice struct {
	Event event `json:"event"`
	// State is "pending", "delivered", "abandoned" or "no_url".
	State string    `json:"state"`
	Tries int       `json:"tries"`
	Next  time.Time `json:"next,omitzero"`
}

type notices []*notice

func (all *notices) add(e event, now time.Time) {
	*all = append(*all, &notice{Event: e, State: "pending", Next: now})
}

func (all notices) due() (next time.Time) {
	for _, n := range all {
		next = earliest(next, n.Next)
	}
	return next
}

// merge records deliveries, unless another process has recorded a later one.
func (all notices) merge(sent notices) {
	for _, n := range sent {
		i := slices.IndexFunc(all, func(old *notice) bool { return old.Event.ID == n.Event.ID })
		if i >= 0 && !all[i].Next.IsZero() && (all[i].Tries < n.Tries || n.Next.IsZero()) {
			all[i] = n
		}
	}
}

// deliver sends the notices that are due and returns their new states. A crash before these are stored repeats the delivery.
func (s *Service) deliver(ctx context.Context, all notices) (sent notices, _ error) {
	for _, old := range all {
		if old.Next.IsZero() || s.now().Before(old.Next) {
			continue
		}
		c, settingsErr := s.currentSettings(ctx)
		m, err := s.merchants.get(ctx, s, merchantAccount(old.Event.Merchant))
		if err = errors.Join(settingsErr, err); err != nil {
			return sent, err
		}
		n := &notice{Event: old.Event, State: "no_url", Tries: old.Tries}
		if sent = append(sent, n); m == nil || m.NotifyURL == "" {
			continue
		}
		n.State, n.Tries = "delivered", n.Tries+1
		if _, err := s.post(ctx, notifyTimeout, n.Event.Merchant, m.NotifyURL, n.Event); err != nil {
			if n.State = "abandoned"; old.Tries < len(c.NotifySeconds) {
				n.State, n.Next = "pending", s.clock().Add(time.Duration(c.NotifySeconds[old.Tries])*time.Second)
			}
			s.Log.Warn("a notification failed", "merchant", n.Event.Merchant, "event", n.Event.ID, "tries", n.Tries, "state", n.State, "err", err)
			break // The task's time may not allow another timeout.
		}
	}
	return sent, nil
}

// skipNoticesWithoutURL saves the transaction that would record that the merchant takes no notifications.
func (s *Service) skipNoticesWithoutURL(ctx context.Context, p *payment) error {
	if p.Claimant == "" || p.Notices.due().IsZero() {
		return nil
	}
	m, err := s.merchants.get(ctx, s, merchantAccount(p.Merchant))
	if err != nil || m == nil || m.NotifyURL != "" {
		return err
	}
	for _, n := range p.Notices {
		if !n.Next.IsZero() {
			n.State = "no_url"
			n.Next = time.Time{}
		}
	}
	return nil
}

var errNoSigningKey = errors.New("calls to a URL are signed, so the service must run with --signing-key")

// errStatus marks an answer that is not 2xx.
var errStatus = errors.New("the answer was")

// post sends a signed request and returns the start of a 2xx answer.
func (s *Service) post(ctx context.Context, timeout time.Duration, merchant, url string, body any) (_ []byte, err error) {
	if s.SigningKey == nil {
		return nil, errNoSigningKey
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := signing.NewRequest(ctx, s.SigningKey(), merchant, http.MethodPost, url, encode(body))
	if err != nil {
		return nil, err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	if response.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%w %s", errStatus, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, 4<<10))
}
