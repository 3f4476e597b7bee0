package schedules

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

// These prefixes name a merchant's net income in its book, and in the messages that a subscriber has received.
const (
	booked    = "booked for "
	announced = "announced for "
	// paidOut names the payouts in a merchant's book, and toppedUp a buyer's top-ups in the messages.
	paidOut  = "paid out to "
	toppedUp = "top-ups announced for "
)

// signingKey is the key of the service and of every merchant.
var signingKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

type paymentMessage struct {
	ID, Type, Merchant string
	Amount             int64
	TopUp              string `json:"top_up"`
}

func writeSigningKey(path string) error {
	der, err := x509.MarshalPKCS8PrivateKey(signingKey)
	if err != nil {
		return err
	}
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
}

// subscribe tells each region, so that neither books a payment with cached settings.
func (p *player) subscribe(ctx context.Context) error {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var m paymentMessage
		if err := json.NewDecoder(req.Body).Decode(&m); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		p.messages.Store(m.ID, m)
	}))
	p.closers = append(p.closers, func() error { server.Close(); return nil })
	channels := ""
	if p.AllRequests {
		channels = `"channels":{"card":{"currencies":["CNY"]}},`
	}
	return p.putEverywhere(ctx, "/settings", fmt.Sprintf(`{"zone":%q,%s"subscribers":{"suite":{"url":%q}}}`, p.zone, channels, server.URL))
}

func (p *player) putEverywhere(ctx context.Context, path, document string) error {
	return p.retry(ctx, func() error {
		for region := range p.shops {
			response, err := bench.NewHTTP(nil).Send(ctx, http.MethodPut, p.shopURL(region)+path, "", document)
			if err != nil || response.Status != http.StatusOK {
				return errors.Join(fmt.Errorf("PUT %s: %s", path, response), err)
			}
		}
		return nil
	})
}

// addBooks adds each merchant's booked and announced income. It fails while the region has something to book or deliver.
func (p *player) addBooks(ctx context.Context, region int, all map[string]int64) error {
	if state, err := checkout.ReadBooks(ctx, p.http, p.shopURL(region)); err != nil || !state.Complete() {
		return errors.Join(fmt.Errorf("the payment service's books are not complete: %+v", state), err)
	}
	for _, id := range p.accounts() {
		var book struct{ Balances map[string]map[string]int64 }
		if err := p.call(ctx, p.shopURL(region)+"/merchants/"+url.PathEscape(id)+"/balances", nil, nil, &book); err != nil {
			return err
		}
		all[booked+id] = book.Balances["merchant"]["CNY"] + book.Balances["payouts"]["CNY"]
		all[announced+id] = 0
		if p.AllRequests {
			all[paidOut+id], all[toppedUp+id] = book.Balances["payouts"]["CNY"], 0
		}
	}
	for _, value := range p.messages.Range {
		m := value.(paymentMessage)
		if m.Merchant == "" { // The daily report covers openings, deposits and withdrawals.
			continue
		}
		name := announced + m.Merchant
		if m.TopUp != "" {
			name = toppedUp + m.TopUp
		}
		all[name] += m.Amount * map[string]int64{"payment.paid": 1, "refund.refunded": -1}[m.Type]
	}
	return nil
}

func (p *player) accounts() (ids []string) {
	for _, region := range p.d.All() {
		ids = append(ids, region.Accounts...)
	}
	return ids
}
