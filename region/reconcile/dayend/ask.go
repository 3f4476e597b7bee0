package dayend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

const queryTimeout = 30 * time.Second

// ByOrder is an Ours that knows each payment's order.
type ByOrder interface {
	// OrderOf returns a payment's merchant and order number.
	OrderOf(ctx context.Context, key string) (merchant, orderNo string, err error)
}

// askChannel runs before each attempt to refund a payment that the statement lacks. Control totals cannot reveal
// a payment that the channel left out, so only its explicit answer that it collected nothing allows the refund.
// Without an answer the case stays due, and the next run asks again.
func (b *Book) askChannel(ctx context.Context, ours Ours, m *channelfile.Mapping, f *Finding) error {
	if m.Query == nil {
		return nil
	}
	state, err := queryChannel(ctx, ours, m, f.Key)
	var reason string
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		reason = "the channel's protocol has no payment query"
	case err != nil:
		return fmt.Errorf("asking the channel failed, so the refund waits for the next run: %w", err)
	case state == payment.ChannelUnpaid:
		return nil
	case state == payment.ChannelPaid:
		reason = "the channel confirms that it collected this payment; ask it for a corrected statement"
	case state == payment.ChannelPending:
		reason = "the channel may still collect this payment"
	default:
		return fmt.Errorf("the channel's state %.40q is not paid, pending or unpaid, so the refund waits for the next run", state)
	}
	if untouched, err := b.withdraw(ctx, ours, f, machine); err != nil || !untouched {
		return err
	}
	return b.moved(ctx, f, StatusOpen, machine, notRefunded+reason, nil)
}

func queryChannel(ctx context.Context, ours Ours, m *channelfile.Mapping, key string) (payment.ChannelState, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	orders, ok := ours.(ByOrder)
	if !ok {
		return "", errors.New("our records have no order numbers")
	}
	merchant, orderNo, err := orders.OrderOf(ctx, key)
	if err != nil {
		return "", fmt.Errorf("reading the order: %w", err)
	}
	q := m.Query
	if q.URL != "" {
		escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") } // valid in a path too
		return queryURL(ctx, strings.NewReplacer("{payment}", escape(key), "{merchant}", escape(merchant), "{order_no}", escape(orderNo)).Replace(q.URL), q.TokenFile)
	}
	if !m.Has("payment") { // the channel knows the reference that its statement lists
		key = orderNo
	}
	return payment.QueryChannel(ctx, q.ChannelsFile, cmp.Or(q.Account, m.Channel), key)
}

// queryURL accepts only status 200, because a 404 may come from a wrong path.
func queryURL(ctx context.Context, address, tokenFile string) (_ payment.ChannelState, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", fmt.Errorf("query.url: %w", err)
	}
	if tokenFile != "" {
		token, err := os.ReadFile(tokenFile)
		if err != nil {
			return "", fmt.Errorf("query.token_file: %w", err)
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return "", fmt.Errorf("query.url: %w", err)
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("query.url answered with status %d", resp.StatusCode)
	}
	var answer struct {
		State payment.ChannelState `json:"state"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer); err != nil {
		return "", fmt.Errorf("the response of query.url: %w", err)
	}
	return answer.State, nil
}
