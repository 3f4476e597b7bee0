package demo

import (
	"context"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

const startLimit = local.StartLimit

// participants are the single-region participants that DTM's SDK and the native API call directly.
type participants struct {
	*local.Node
	base string
}

func (p *participants) create(ctx context.Context, kind, id string, balance int64) error {
	account := map[string]any{"kind": kind, "id": id, "balance": balance}
	status, answer, err := web.Request{Method: http.MethodPost, URL: p.base + "/accounts", JSON: account}.Send(ctx)
	if err == nil && status >= 300 {
		return fmt.Errorf("open account %s: %d %.500s", id, status, answer)
	}
	return err
}

// state is what the participants' databases hold.
type state struct {
	Buyer struct {
		Balance int64 `json:"balance"`
	} `json:"buyer"`
	Merchant struct {
		Posted   int64 `json:"posted"`
		Refunded int64 `json:"refunded"`
	} `json:"merchant"`
	Points struct {
		Points int64 `json:"points"`
	} `json:"points"`
	Open    int64    `json:"open"`
	Settled bool     `json:"settled"`
	Faults  []string `json:"faults"`
}

func (p *participants) state(ctx context.Context) (state, error) {
	var s state
	err := web.Request{URL: p.base + "/state"}.Decode(ctx, &s)
	return s, err
}
