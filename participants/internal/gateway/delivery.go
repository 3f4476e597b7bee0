package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

// subscriber receives every merchant's messages at a URL or in a Kafka topic.
type subscriber struct {
	URL   string `json:"url,omitempty"`
	Topic string `json:"topic,omitempty"`
}

const (
	maxSubscribers = 16
	// toMerchant is the receiver that stands for a merchant's notify_url. Channel payments notify it themselves.
	toMerchant = "merchant"
	// deliverySlice is how long a task sends before it records its progress.
	deliverySlice = taskTimeout / 2
)

// The states of a delivery.
const (
	deliveryPending   = "pending"
	deliveryDone      = "delivered"
	deliveryAbandoned = "abandoned"
)

var (
	subscriberPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,31}$`)
	topicPattern      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,248}$`)
)

func checkSubscribers(all map[string]subscriber) error {
	if len(all) > maxSubscribers {
		return invalid("subscribers", "there are %d; the limit is %d", len(all), maxSubscribers)
	}
	for name, to := range all {
		switch field := "subscribers." + name; {
		case !subscriberPattern.MatchString(name) || name == toMerchant:
			return invalid("subscribers", "%.40q must have 1 to 32 lower-case letters, digits, hyphens and underscores, and must not be %s", name, toMerchant)
		case (to.URL == "") == (to.Topic == ""):
			return invalid(field, "give either url or topic")
		case to.URL != "" && checkURL(to.URL) != nil:
			return invalid(field+".url", "%v", checkURL(to.URL))
		case to.Topic != "" && (!topicPattern.MatchString(to.Topic) || strings.HasPrefix(to.Topic, "lockstep.")):
			return invalid(field+".topic", "it must be a Kafka topic's name that does not start with \"lockstep.\"")
		}
	}
	return nil
}

// delivery is the progress of one batch to one receiver. A crash before it is stored repeats messages.
type delivery struct {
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

func (d *delivery) due(time.Time) time.Time { return d.Next }

func (s *Service) newDeliveries(c *settings, m *merchant, l *ledger, b batch) (changes []store.Change) {
	receivers := slices.Sorted(maps.Keys(c.Subscribers))
	if m != nil && m.NotifyURL != "" {
		receivers = append(receivers, toMerchant)
	}
	for _, to := range receivers {
		d := &delivery{Batch: l.batches, To: to, State: deliveryPending, Next: s.clock()}
		for i, message := range b.Messages {
			if !message.Earlier && (to != toMerchant || message.Method == books.Balance) {
				d.Left = append(d.Left, i)
			}
		}
		d.Messages = len(d.Left)
		if d.Messages > 0 {
			changes = append(changes, s.write(store.ID(kindDelivery, fmt.Sprintf("%d.%s", d.Batch, to), l.id), store.Account{}, d))
		}
	}
	return changes
}

func (s *Service) deliverBatch(ctx context.Context, account string, stored store.Account) error {
	_, _, merchant := store.Split(account)
	d, err := decode[*delivery](stored)
	if err != nil || stored.Pending > 0 || s.now().Before(d.Next) {
		return err
	}
	c, settingsErr := s.currentSettings(ctx)
	m, merchantErr := s.merchants.get(ctx, s, merchantAccount(merchant))
	b, err := s.localBatch(ctx, batchAccount(merchant, d.Batch))
	if err := errors.Join(settingsErr, merchantErr, err); err != nil {
		return err
	}
	to := c.Subscribers[d.To]
	if d.To == toMerchant && m != nil {
		to.URL = m.NotifyURL
	}
	var failure error
	switch {
	case to.URL != "":
		d.Left, failure = s.postEach(ctx, merchant, to.URL, b, d.Left)
	case to.Topic != "":
		d.Left, failure = s.publish(ctx, to.Topic, b, d.Left)
	default:
		failure = errors.New("the receiver is no longer in the settings")
	}
	d.record(failure, c.NotifySeconds, s.clock())
	if failure != nil {
		s.Log.Warn("messages were not delivered", "to", d.To, "merchant", merchant, "messages", len(d.Left), "tries", d.Tries, "state", d.State, "err", failure)
	}
	return s.store.Commit(ctx, s.write(account, stored, d))
}

// record schedules what is left after a pass.
func (d *delivery) record(failure error, retrySeconds []int64, now time.Time) {
	d.Error = ""
	if failure != nil {
		d.Error = fmt.Sprintf("%.200s", failure)
		d.Tries++
	}
	switch {
	case len(d.Left) == 0:
		d.State = deliveryDone
		d.Next = time.Time{}
	case failure == nil:
		d.Next = now
	case d.Tries <= len(retrySeconds):
		d.Next = now.Add(time.Duration(retrySeconds[d.Tries-1]) * time.Second)
	default:
		d.State = deliveryAbandoned
		d.Next = time.Time{}
	}
}

// postEach returns the positions that are still left. It stops at a message that gets no answer.
// Failed messages go last, so that one that always fails does not keep the others back.
func (s *Service) postEach(ctx context.Context, merchant, url string, b batch, left []int) (_ []int, failure error) {
	var failed []int
	for began := time.Now(); len(left) > 0 && time.Since(began) < deliverySlice && (failure == nil || errors.Is(failure, errStatus)); left = left[1:] {
		if _, err := s.post(ctx, notifyTimeout, merchant, url, b.Messages[left[0]]); err != nil {
			failed = append(failed, left[0])
			failure = err
		}
	}
	return append(left, failed...), failure
}

func (s *Service) publish(ctx context.Context, topic string, b batch, left []int) ([]int, error) {
	if s.Publish == nil {
		return left, errors.New("this process runs without --regions-file and --region, so it has no Kafka")
	}
	keys, values := make([]string, len(left)), make([][]byte, len(left))
	for i, position := range left {
		keys[i], values[i] = b.Messages[position].Payment, encode(b.Messages[position])
	}
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	if err := s.Publish(ctx, topic, keys, values); err != nil {
		return left, fmt.Errorf("topic %s: %w", topic, err)
	}
	return nil, nil
}
