// Command client runs a business day with clients that are generated from the service's OpenAPI documents.
// Its arguments are the public and the private URL of a service whose day is 2026-11-20, and whose buyer ann has 10,000.
package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"client/merchant"
	"client/operator"
)

// The linter needs the packages too. The test generates them from the served documents instead.
//go:generate sh -c "go -C ../../../cmd run ./print-openapi merchant | go tool oapi-codegen -generate types,client -package merchant -o merchant/client.go /dev/stdin"
//go:generate sh -c "go -C ../../../cmd run ./print-openapi operator | go tool oapi-codegen -generate types,client -package operator -o operator/client.go /dev/stdin"

const id, day = "generated", "2026-11-20"

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func want[T comparable](what string, got, want T) {
	if got != want {
		log.Panicf("%s: got %v, want %v", what, got, want)
	}
}

func signWith(key ed25519.PrivateKey) merchant.RequestEditorFn {
	return func(_ context.Context, r *http.Request) error {
		var body []byte
		if r.Body != nil {
			body = must(io.ReadAll(r.Body))
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		now := fmt.Sprint(time.Now().Unix())
		text := strings.Join([]string{id, now, r.Method, r.URL.RequestURI(), string(body)}, "\n")
		r.Header.Set("Lockstep-Merchant", id)
		r.Header.Set("Lockstep-Timestamp", now)
		r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(ed25519.Sign(key, []byte(text))))
		return nil
	}
}

func main() {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	merchantAPI := must(merchant.NewClientWithResponses(os.Args[1], merchant.WithRequestEditorFn(signWith(key))))
	operatorAPI := must(operator.NewClientWithResponses(os.Args[2]))
	configure(operatorAPI, key)
	pay(merchantAPI, operatorAPI)
	settle(merchantAPI, operatorAPI)
	endDay(operatorAPI)
	account(operatorAPI)
	adoption := must(operatorAPI.BookEarlierIncomeWithResponse(ctx, id, operator.AdoptionRequest{Reason: "checked"})).JSON202
	want("earlier income", adoption.Merchant, id)
}

func configure(operatorAPI *operator.ClientWithResponses, key ed25519.PrivateKey) {
	settings := must(operatorAPI.GetSettingsWithResponse(ctx)).JSON200
	settings.Risk = &[]operator.RiskRule{{Name: "abroad", When: "country == 'FR'", Action: "challenge"}}
	want("rules", len(*must(operatorAPI.ReplaceSettingsWithResponse(ctx, *settings)).JSON200.Risk), 1)
	want("an outdated version", must(operatorAPI.ReplaceSettingsWithResponse(ctx, *settings)).ApplicationproblemJSONDefault.Type, "/problems/version_changed")
	want("rules after a patch", len(*must(operatorAPI.PatchSettingsWithResponse(ctx, map[string]any{"manual_day_end": true})).JSON200.Risk), 1)

	keys := []string{base64.StdEncoding.EncodeToString(must(x509.MarshalPKIXPublicKey(key.Public())))}
	want("version", *must(operatorAPI.ReplaceMerchantWithResponse(ctx, id, operator.Merchant{Currency: "CNY", PublicKeys: &keys, TopUps: new(true)})).JSON200.Version, 1)
	must(operatorAPI.PatchMerchantWithResponse(ctx, id, map[string]any{"fee": map[string]any{"basis_points": 100}}))
	want("fee", *must(operatorAPI.GetMerchantWithResponse(ctx, id)).JSON200.Fee.BasisPoints, 100)
	want("first merchant", must(operatorAPI.ListMerchantsWithResponse(ctx, nil)).JSON200.Merchants[0].Id, id)
}

func card(orderNo string) merchant.PaymentRequest {
	return merchant.PaymentRequest{OrderNo: orderNo, Method: "card", CardToken: new("4111111111111111"), Amount: 1000, Currency: "CNY"}
}

func pay(merchantAPI *merchant.ClientWithResponses, operatorAPI *operator.ClientWithResponses) {
	manual, abroad, topUp, declined := card("manual"), card("abroad"), card("top-up"), card("declined")
	manual.ManualCapture, abroad.Country, topUp.TopUp, declined.CardToken = new(true), new("FR"), new("ann"), new("4000000000000002")
	paid := must(merchantAPI.CreatePaymentWithResponse(ctx, manual)).JSON202.Id
	want("captured", must(merchantAPI.CapturePaymentWithResponse(ctx, paid)).JSON200.State, "paid")
	challenged := must(merchantAPI.CreatePaymentWithResponse(ctx, abroad)).JSON202.Id
	want("challenged", must(merchantAPI.AnswerChallengeWithResponse(ctx, challenged, merchant.AnswerChallengeJSONRequestBody{Passed: true})).JSON200.State, "paid")
	want("declined", must(merchantAPI.CreatePaymentWithResponse(ctx, declined)).JSON422.State, "failed")
	wallet := must(merchantAPI.CreatePaymentWithResponse(ctx, merchant.PaymentRequest{OrderNo: "wallet", Method: "wechat", Amount: 5, Currency: "CNY"})).JSON202.Id
	want("closed", must(merchantAPI.ClosePaymentWithResponse(ctx, wallet)).JSON200.State, "closed")
	want("refund", must(merchantAPI.RefundPaymentWithResponse(ctx, paid, merchant.RefundRequest{RefundNo: "r", Amount: 300})).JSON200.State, "refunded")
	want("excess", must(merchantAPI.RefundPaymentWithResponse(ctx, paid, merchant.RefundRequest{RefundNo: "s", Amount: 701})).ApplicationproblemJSON422.Type, "/problems/refund_exceeds_payment")
	want("refunded", must(merchantAPI.GetPaymentWithResponse(ctx, paid)).JSON200.Refunded, 300)

	attempt := must(must(operatorAPI.GetPaymentWithResponse(ctx, paid)).JSON200.AsChannelPayment()).Attempts[0]
	retry := operator.ResolutionRequest{Action: "retry", Reason: "checked"}
	want("nothing to resolve", must(operatorAPI.ResolvePaymentWithResponse(ctx, attempt.OrderId, retry)).ApplicationproblemJSONDefault.Type, "/problems/wrong_state")
	want("numbers to review", len(must(operatorAPI.GetStateWithResponse(ctx)).JSON200.Review), 0)

	credited := must(merchantAPI.CreatePaymentWithResponse(ctx, topUp)).JSON200.Id
	want("a top-up's refund", must(operatorAPI.RefundPaymentWithResponse(ctx, credited, operator.RefundRequest{RefundNo: "r", Amount: 100})).JSON200.Currency, "CNY")
	want("the buyer's balance", must(operatorAPI.GetBuyerWithResponse(ctx, "ann")).JSON200.Balance, 10_900)
	want("its history", len(must(operatorAPI.GetHistoryWithResponse(ctx, "ann", nil)).JSON200.Entries), 3)

	first := must(must(merchantAPI.ListPaymentsWithResponse(ctx, &merchant.ListPaymentsParams{Limit: new(3)})).JSON200.AsPaymentPage())
	second := must(must(merchantAPI.ListPaymentsWithResponse(ctx, &merchant.ListPaymentsParams{After: first.Next})).JSON200.AsPaymentPage())
	want("pages", [2]int{len(first.Payments), len(second.Payments)}, [2]int{3, 2})
	want("by order", must(must(merchantAPI.ListPaymentsWithResponse(ctx, &merchant.ListPaymentsParams{OrderNo: new("manual")})).JSON200.AsPayment()).Id, paid)
	failed := operator.ListPaymentsParams{Merchant: new(id), State: new(operator.PaymentState("failed")), From: new(day + "T00:00:00+08:00"), To: new(day)}
	want("failed", must(operatorAPI.ListPaymentsWithResponse(ctx, &failed)).JSON200.Payments[0].OrderNo, "declined")
	want("key", strings.Contains(must(merchantAPI.GetSigningKeyWithResponse(ctx)).JSON200.PublicKey, "PUBLIC KEY"), true)
}

func settle(merchantAPI *merchant.ClientWithResponses, operatorAPI *operator.ClientWithResponses) {
	const payout = 2*990 - 300
	want("unsettled", must(merchantAPI.GetBalanceWithResponse(ctx)).JSON200.Balances[0].Unsettled, payout)
	request := operator.SettlementRequest{Cycle: day, Merchant: new(id), Early: new(true)}
	want("payout", must(operatorAPI.SettleWithResponse(ctx, request)).JSON200.Settlements[0].Payouts[0].Amount, payout)
	want("paid out", must(operatorAPI.GetBookWithResponse(ctx, id)).JSON200.Balances["payouts"]["CNY"], payout)
	want("own settlements", must(merchantAPI.ListSettlementsWithResponse(ctx, nil)).JSON200.Settlements[0].Cycle, day)
	want("settlements", must(operatorAPI.ListSettlementsWithResponse(ctx, id, nil)).JSON200.Settlements[0].Cycle, day)
	want("own statement", len(*must(merchantAPI.GetStatementWithResponse(ctx, day, nil)).JSON200.Entries), 3)
	want("statement", must(operatorAPI.GetStatementWithResponse(ctx, id, day, nil)).JSON200.Lines[0].Fees, 20)
	var net int64
	for _, e := range must(merchantAPI.GetEntriesWithResponse(ctx, day, nil)).JSON200.Entries {
		net += e.Net
	}
	want("entries", net, payout)
	file := must(operatorAPI.GetEntriesWithResponse(ctx, id, day, &operator.GetEntriesParams{Format: new(operator.GetEntriesParamsFormat("csv"))})).Body
	want("lines of the CSV", bytes.Count(file, []byte("\n")), 4)
}

// The channels' statements are empty, so each card payment becomes a case.
func endDay(operatorAPI *operator.ClientWithResponses) {
	want("breaker", (*must(operatorAPI.GetChannelsWithResponse(ctx)).JSON200)["cheap"].Breaker, "closed")
	orders := must(operatorAPI.ExportOrdersWithResponse(ctx, "cheap", &operator.ExportOrdersParams{Day: day})).Body
	want("exported orders", bytes.Contains(orders, []byte("CNY")), true)
	want("abandoned", len(must(operatorAPI.ListAbandonedMessagesWithResponse(ctx, nil)).JSON200.Abandoned), 0)
	want("resent", must(operatorAPI.ResendMessagesWithResponse(ctx, operator.ResendRequest{})).JSON200.Queued, 0)

	report := must(operatorAPI.EndDayWithResponse(ctx, operator.DayEndRequest{Day: day, Early: new(true)})).JSON200
	want("stored report", must(operatorAPI.GetDayWithResponse(ctx, day)).JSON200.Channels["cheap"].Cases, report.Channels["cheap"].Cases)
	first := must(operatorAPI.ListCasesWithResponse(ctx, &operator.ListCasesParams{Channel: new("cheap")})).JSON200.Cases[0].Id
	want("open case", must(operatorAPI.GetCaseWithResponse(ctx, first)).JSON200.Status, "open")
	want("closed case", *must(operatorAPI.DecideCaseWithResponse(ctx, first, operator.CaseDecision{Action: "close", Reason: "checked"})).JSON200.Outcome, "closed: checked")
}

func account(operatorAPI *operator.ClientWithResponses) {
	want("first settings", must(operatorAPI.GetSettingsVersionWithResponse(ctx, 1)).JSON200.Zone, "UTC")
	want("first fee", *must(operatorAPI.GetMerchantVersionWithResponse(ctx, id, 1)).JSON200.Fee.BasisPoints, 0)
	want("held", must(operatorAPI.HoldPayoutsWithResponse(ctx, id, operator.HoldRequest{Held: true, Reason: "checked"})).JSON200.Held, true)
	made := must(operatorAPI.AdjustWithResponse(ctx, operator.AdjustmentRequest{AdjustmentNo: "a", Buyer: new("ann"), Amount: new(int64(5)), Reason: "goodwill"})).JSON200
	want("adjustment", must(operatorAPI.GetAdjustmentWithResponse(ctx, "a")).JSON200.Id, made.Id)
	want("the buyer's actions", len(must(operatorAPI.ListActionsWithResponse(ctx, &operator.ListActionsParams{Buyer: new("ann")})).JSON200.Actions), 2)
	want("report", must(operatorAPI.GetReportWithResponse(ctx, day, nil)).JSON200.Currencies[0].Closing.Adjustments, -5)
	want("its entry", must(operatorAPI.GetReportEntriesWithResponse(ctx, day, &operator.GetReportEntriesParams{Type: &made.Type})).JSON200.Entries[0].Buyers, 5)
}
