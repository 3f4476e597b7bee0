package payments

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/internal/encryption"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func newKeyset(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "keyset.json")
	_, err := encryption.Create(path)
	must(t, err)
	return path
}

func (f *joinedFixture) useKeyset(path string) {
	ring, err := encryption.Open(path, false, f.Log)
	must(f.t, err)
	f.gateway.Keyset = ring
}

// committedSince returns the accounts and payloads of the later transactions. Every row is made from these.
func (f *joinedFixture) committedSince(n int) string {
	var all strings.Builder
	for _, tx := range f.commits[n:] {
		for _, b := range tx.Branches {
			all.WriteString(b.Account + string(b.Payload))
		}
	}
	return all.String()
}

func TestCardTokensAreEncryptedAcrossARotation(t *testing.T) {
	f, path := newJoined(t), newKeyset(t)
	f.configure(`,"risk":[{"name":"often","when":"card.startsWith('4111') && card_count_1h > 3","action":"deny"}]`)
	f.want(pay, card("clear", 100, ""), 200, "paid")
	before := len(f.commits)
	f.useKeyset(path)
	f.want(pay, card("first key", 100, ""), 200, "paid")
	firstOnly := f.gateway.Keyset
	rotated := filepath.Join(t.TempDir(), "rotated.json")
	must(t, os.Link(path, rotated))
	id, err := encryption.Add(rotated)
	must(t, errors.Join(err, encryption.Promote(rotated, id)))
	f.useKeyset(rotated)
	f.want(pay, card("second key", 100, ""), 200, "paid")
	f.want(pay, card("fourth", 100, ""), 422, `"rule":"often"`)
	for _, secret := range []string{goodCard, store.Hash("card", goodCard), base64.StdEncoding.EncodeToString([]byte(goodCard))} {
		equal(t, "stored copies of "+secret, strings.Count(f.committedSince(before), secret), 0)
	}
	for _, orderNo := range []string{"clear", "first key", "second key"} {
		f.want(pay, card(orderNo, 100, ""), 200, "paid")
		f.want(pay, strings.Replace(card(orderNo, 100, ""), goodCard, declinedCard, 1), 409, "duplicate_order")
		f.want(on(orderNo, "refunds"), `{"refund_no":"r","amount":10}`, 200, "refunded")
	}
	equal(t, "tokens at the channel", slices.Compact(f.cards), []string{goodCard})
	f.gateway.Keyset = firstOnly
	f.want(pay, card("second key", 100, ""), 503, "")
}

func TestAProcessWithoutTheKeyLeavesAPaymentToAnother(t *testing.T) {
	f, path := newJoined(t), newKeyset(t)
	f.configure(riskRules)
	f.useKeyset(path)
	f.want(pay, card("paid", 100, ""), 200, "paid")
	f.want(pay, card("open", 5000, `,"country":"FR"`), 202, "challenged")
	f.gateway.Keyset, f.calls = nil, nil
	f.want(pay, card("paid", 100, ""), 503, "")
	f.want(on("open", "challenge"), `{"passed":true}`, 202, `"attempts":[]`)
	f.want(on("paid", "refunds"), `{"refund_no":"r","amount":10}`, 202, "processing")
	f.after(time.Minute)
	equal(t, "channel calls", f.calls, nil)
	f.useKeyset(path)
	f.after(time.Minute)
	equal(t, "attempts", states(f.get("open")), []string{"cheap paid"})
	equal(t, "refunded", f.get("paid").Refunded, 10)
}

func TestMerchantFeaturesWaitForTheDataFormat(t *testing.T) {
	f := newJoined(t)
	f.formats["payments"] = 5
	f.audited.Store(false)
	_, withRSA := rsaKey(t, 2048)
	f.private("PATCH /merchants/shop", withRSA, 409, "--upgrade-format")
	f.private("PATCH /merchants/shop", `{"rate_limit":{"per_second":1}}`, 409, "--upgrade-format")
	f.want(pay, inMiniProgram, 409, "--upgrade-format")
	f.useKeyset(newKeyset(t))
	f.want(pay, card("1", 100, ""), 200, "paid")
	f.want(pay, card("2", 100, ""), 200, "paid")
	equal(t, "an older release can read the token", strings.Contains(f.committedSince(0), goodCard), true)
	next := decoded[paymentPage](t, f.private("GET /payments?merchant=shop&limit=1", "", 200, `"next"`)).Next
	equal(t, "the cursor is bound", strings.Contains(next, "."), false)
}
