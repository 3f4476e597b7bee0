package risk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Scoring configures the optional HTTP hook whose result the rules see as score.
type Scoring struct {
	URL       string `json:"url"`
	TimeoutMS int64  `json:"timeout_ms"`
	// Fallback is the score if the hook fails. Without it the request gets 503.
	Fallback *float64 `json:"fallback_score,omitempty"`
}

// Check accepts nil.
func (h *Scoring) Check() error {
	if h == nil {
		return nil
	}
	if err := signing.CheckURL(h.URL); err != nil {
		return fmt.Errorf("url: %w", err)
	}
	if h.TimeoutMS < 1 || h.TimeoutMS > 5000 {
		return errors.New("timeout_ms must be 1 to 5000")
	}
	return nil
}

// Checker gathers the facts that need I/O. It is safe for concurrent use.
type Checker struct {
	Client   *signing.Client
	Failures *Failures
	Log      *slog.Logger
}

// Score asks the hook about a new payment. It returns nil if the rules have no hook. The card token is not sent.
func (c Checker) Score(ctx context.Context, rules *Set, p Payment) (*float64, error) {
	hook := rules.config.Scoring
	if hook == nil {
		return nil, nil
	}
	question := struct {
		ID       string `json:"id"`
		Merchant string `json:"merchant"`
		Request
	}{p.ID, p.PublicMerchant, p.Request}
	question.CardToken, question.ChallengePassed = "", false
	var answer struct {
		Score *float64 `json:"score"`
	}
	body, err := c.Client.Post(ctx, time.Duration(hook.TimeoutMS)*time.Millisecond, p.PublicMerchant, hook.URL, question)
	if err == nil && (json.Unmarshal(body, &answer) != nil || answer.Score == nil) {
		err = errors.New(`the answer is not like {"score": 0.25}`)
	}
	if err == nil {
		return answer.Score, nil
	}
	c.Log.Warn("the scoring hook failed", "payment", p.ID, "err", err)
	if hook.Fallback == nil {
		return nil, &payment.Problem{Type: "/problems/scoring_unavailable", Title: "The risk check is unavailable; repeat the same request", Status: http.StatusServiceUnavailable, Detail: "no channel was called"}
	}
	return hook.Fallback, nil
}

// FromBalance describes a balance payment.
func FromBalance(in payment.Request, publicMerchant string, at time.Time) Payment {
	return Payment{
		ID: payment.PaymentID(in.Merchant, in.OrderNo), Merchant: in.Merchant, PublicMerchant: publicMerchant, Items: in.Items, At: at,
		Request: Request{OrderNo: in.OrderNo, Method: accounting.Balance, Amount: in.Amount, Currency: in.Currency, Payer: in.Buyer, Risk: *cmp.Or(in.Risk, &payment.Risk{})},
	}
}

// ScreenBalance returns the problem with which a balance payment must be refused, or "". A repeat has the same id.
// It commits nothing globally, so balance payments continue while the arbiter is down.
func (c Checker) ScreenBalance(ctx context.Context, rules *Set, p Payment, id string, shared SharedHistory) (refusal string, err error) {
	if len(rules.risk) == 0 {
		return "", nil
	}
	facts := Facts{Payment: p}
	if facts.Score, err = c.Score(ctx, rules, p); err != nil {
		return "", err
	}
	if facts.PayerHistory, err = rules.CountPayer(ctx, p, id, shared); err != nil {
		return "", err
	}
	verdict, _, err := c.Decide(rules, facts)
	if failure, ok := errors.AsType[*payment.Problem](err); ok { // The balance API puts the text into a problem of its own.
		err = errors.New(failure.Detail)
	}
	if err != nil {
		return "", err
	}
	if verdict.Action == Allow || verdict.Action == Challenge && p.ChallengePassed {
		return "", nil
	}
	c.Log.Info("a risk rule stopped a balance payment", "payment", p.ID, "rule", verdict.Rule, "action", verdict.Action)
	if verdict.Action == Challenge {
		return "risk_challenge", nil
	}
	return "risk_denied", nil
}
