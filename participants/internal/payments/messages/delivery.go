package messages

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
)

const (
	// deliverySlice is how long a task sends before it records its progress.
	deliverySlice = tasks.Timeout / 2
)

// The states of a delivery.
const (
	DeliveryPending   = "pending"
	DeliveryDone      = "delivered"
	DeliveryAbandoned = "abandoned"
)

// Delivery is the progress of one batch to one receiver. A crash before it is stored repeats messages.
type Delivery struct {
	Batch    int64  `json:"batch"`
	To       string `json:"to"`
	Messages int    `json:"messages"`
	// Left has the positions in the batch that are not delivered.
	Left  []int     `json:"left,omitempty"`
	State string    `json:"state"`
	Tries int       `json:"tries,omitempty"`
	Next  time.Time `json:"next,omitzero"`
	Error string    `json:"error,omitempty"`
}

// Due returns the time of the next try, or the zero time.
func (d *Delivery) Due(time.Time) time.Time { return d.Next }

// NewDeliveries returns the deliveries of a merchant's batch, one for each receiver that gets any of its messages. m may be nil.
func NewDeliveries(c *settings.Settings, m *settings.Merchant, batch int64, all []Message, now time.Time) (deliveries []*Delivery) {
	receivers := slices.Sorted(maps.Keys(c.Subscribers))
	if m != nil && m.NotifyURL != "" {
		receivers = append(receivers, settings.ToMerchant)
	}
	for _, to := range receivers {
		d := &Delivery{Batch: batch, To: to, State: DeliveryPending, Next: now}
		for i, message := range all {
			if !message.Earlier && (to != settings.ToMerchant || message.Method == accounting.Balance) {
				d.Left = append(d.Left, i)
			}
		}
		if d.Messages = len(d.Left); d.Messages > 0 {
			deliveries = append(deliveries, d)
		}
	}
	return deliveries
}

// Account names the delivery's document.
func (d *Delivery) Account(merchant string) string {
	return store.ID(store.KindDelivery, fmt.Sprintf("%d.%s", d.Batch, d.To), merchant)
}

// DeliverBatch sends what is left of a stored delivery, and records the progress.
func (s *Sender) DeliverBatch(ctx context.Context, account string, stored store.Account) error {
	_, _, merchant := store.Split(account)
	d, err := store.Decode[*Delivery](stored)
	if err != nil || stored.Pending > 0 || s.Store.Now().Before(d.Next) {
		return err
	}
	c, settingsErr := s.Settings.Current(ctx)
	m, merchantErr := s.Settings.Merchant(ctx, merchant)
	booked, err := OfBatch(ctx, s.Store, store.BatchAccount(merchant, d.Batch))
	if err := errors.Join(settingsErr, merchantErr, err); err != nil {
		return err
	}
	batch, err := s.withTerms(ctx, booked)
	if err != nil {
		return err
	}
	to := c.Subscribers[d.To]
	if d.To == settings.ToMerchant && m != nil {
		to.URL = m.NotifyURL
	}
	if until := s.pausedUntil(to.URL); s.Store.Now().Before(until) {
		d.Next = until
		return s.Store.Commit(ctx, s.Store.Write(account, stored, d))
	}
	var failure error
	before := len(d.Left)
	switch {
	case to.URL != "":
		d.Left, failure = s.postEach(ctx, c, merchant, to.URL, batch, d.Left)
	case to.Topic != "":
		d.Left, failure = s.publish(ctx, to.Topic, batch, d.Left)
	default:
		failure = errors.New("the receiver is no longer in the settings")
	}
	d.record(failure, len(d.Left) < before, c.NotifySeconds, s.Store.Clock())
	if until := s.pausedUntil(to.URL); d.State == DeliveryPending && until.After(d.Next) {
		d.Next = until
	}
	if failure != nil {
		s.Log.Warn("messages were not delivered", "to", d.To, "merchant", merchant, "messages", len(d.Left), "tries", d.Tries, "state", d.State, "err", failure)
	}
	return s.Store.Commit(ctx, s.Store.Write(account, stored, d))
}

// nextTry waits for the settings' interval, or longer if the receiver has asked for that.
func nextTry(failure error, seconds int64, now time.Time) time.Time {
	return now.Add(max(time.Duration(seconds)*time.Second, signing.RetryAfter(failure, now)))
}

// record schedules what is left after a pass. A pass that has delivered something starts the tries anew.
func (d *Delivery) record(failure error, progressed bool, retrySeconds []int64, now time.Time) {
	d.Error = ""
	if progressed {
		d.Tries = 0
	}
	if failure != nil {
		d.Error = fmt.Sprintf("%.200s", failure)
		d.Tries++
	}
	switch {
	case len(d.Left) == 0:
		d.State = DeliveryDone
		d.Next = time.Time{}
	case failure == nil:
		d.Next = now
	case progressed && signing.RetryAfter(failure, now) > 0:
		d.Next = nextTry(failure, 0, now)
	case d.Tries <= len(retrySeconds):
		d.Next = nextTry(failure, retrySeconds[d.Tries-1], now)
	default:
		d.State = DeliveryAbandoned
		d.Next = time.Time{}
	}
}

// postEach returns the positions that are still left. It stops at a message that gets no answer, or finds the receiver overloaded.
// Failed messages go last, so that one that always fails does not keep the others back.
func (s *Sender) postEach(ctx context.Context, c *settings.Settings, merchant, url string, batch []outgoing, left []int) (_ []int, failure error) {
	var failed []int
	for began := time.Now(); len(left) > 0 && time.Since(began) < deliverySlice && (failure == nil || errors.Is(failure, signing.ErrStatus) && !signing.Overloaded(failure)); left = left[1:] {
		err := s.post(ctx, c, merchant, url, batch[left[0]])
		if errors.Is(err, errRateLimited) {
			return slices.Concat(left[1:], failed, left[:1]), failure
		}
		if errors.Is(err, errPaused) { // Another batch has met the limit.
			break
		}
		if err != nil {
			failed = append(failed, left[0])
			failure = err
		}
	}
	return append(left, failed...), failure
}

func (s *Sender) publish(ctx context.Context, topic string, batch []outgoing, left []int) ([]int, error) {
	if s.Publish == nil {
		return left, errors.New("this process runs without --regions-file and --region, so it has no Kafka")
	}
	keys, values := make([]string, len(left)), make([][]byte, len(left))
	for i, position := range left {
		keys[i], values[i] = batch[position].Payment, store.Encode(batch[position])
	}
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	if err := s.Publish(ctx, topic, keys, values); err != nil {
		return left, fmt.Errorf("topic %s: %w", topic, err)
	}
	return nil, nil
}

// LaneOf separates the tasks of each receiver of messages from the others and from payments, so a failing one delays only itself.
func LaneOf(account string) string {
	kind, name, merchant := store.Split(account)
	if kind != store.KindDelivery {
		return ""
	}
	if _, to, _ := strings.Cut(name, "."); to != settings.ToMerchant {
		return to
	}
	return settings.ToMerchant + " " + merchant
}
