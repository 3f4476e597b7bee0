package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// scoring configures the optional HTTP hook whose result the rules see as score.
type scoring struct {
	URL       string `json:"url"`
	TimeoutMS int64  `json:"timeout_ms"`
	// Fallback is the score if the hook fails. Without it the request gets 503.
	Fallback *float64 `json:"fallback_score,omitempty"`
}

func (h *scoring) check() error {
	if h == nil {
		return nil
	}
	if err := checkURL(h.URL); err != nil {
		return fmt.Errorf("url: %w", err)
	}
	if h.TimeoutMS < 1 || h.TimeoutMS > 5000 {
		return errors.New("timeout_ms must be 1 to 5000")
	}
	return nil
}

// score asks the hook about a new payment. The card token is not sent.
func (s *Service) score(ctx context.Context, h *scoring, p *payment) (*float64, error) {
	question := struct {
		ID       string `json:"id"`
		Merchant string `json:"merchant"`
		paymentRequest
	}{p.ID, p.Merchant, p.Request}
	question.CardToken = ""
	var answer struct {
		Score *float64 `json:"score"`
	}
	body, err := s.post(ctx, time.Duration(h.TimeoutMS)*time.Millisecond, p.Merchant, h.URL, question)
	if err == nil && (json.Unmarshal(body, &answer) != nil || answer.Score == nil) {
		err = errors.New(`the answer is not like {"score": 0.25}`)
	}
	if err == nil {
		return answer.Score, nil
	}
	s.Log.Warn("the scoring hook failed", "payment", p.ID, "err", err)
	if h.Fallback == nil {
		return nil, problem(http.StatusServiceUnavailable, "scoring_unavailable", "The risk check is unavailable; repeat the same request", "", "no channel was called")
	}
	return h.Fallback, nil
}
