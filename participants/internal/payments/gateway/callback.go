package gateway

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

const maxCallbackBody = 64 << 10

// Callback acknowledges a channel's notification only after its result is committed.
func (s *Service) Callback(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	adapter, known := s.Channels[name]
	if !known {
		http.NotFound(w, r)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
	defer cancel()
	var n channel.Notice
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxCallbackBody))
	if err == nil {
		n, err = adapter.Callback(r.Header, body)
	}
	if err == nil && n.State == channel.Paid { // Queries find the other results.
		err = s.noticed(ctx, name, n)
	}
	if err != nil {
		s.Log.Warn("a channel's callback was not accepted", "channel", name, "err", err)
	}
	adapter.Acknowledge(w, err == nil)
}

func (s *Service) noticed(ctx context.Context, name string, n channel.Notice) error {
	match := orderIDPattern.FindStringSubmatch(n.OrderID)
	if match == nil {
		return fmt.Errorf("order %.64q was not created by this gateway", n.OrderID)
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return err
	}
	_, _, err = s.updatePayment(ctx, match[1], func(p *Payment) (accounting.Counters, error) {
		switch a := p.last(); {
		case a.Channel != name || a.OrderID != n.OrderID:
		case a.State == Paid, a.State == Closing, !a.Returned.IsZero():
			return nil, nil
		case a.State == AwaitingPayer:
			return p.answered(n.Result, s.moment(c))
		}
		return nil, fmt.Errorf("order %s is reported as paid, but it is closed or belongs to another channel; reconciliation will list it", n.OrderID)
	})
	return err
}
