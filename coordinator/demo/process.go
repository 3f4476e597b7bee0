package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

const startLimit = local.StartLimit

// participants are the single-region participants that DTM's SDK and the native API call directly.
type participants struct {
	*local.Node
	base string
}

func (p *participants) create(ctx context.Context, kind, id string, balance int64) error {
	return openAccount(ctx, p.base, map[string]any{"kind": kind, "id": id, "balance": balance})
}

// openAccount opens an account at the single-region participants.
func openAccount(ctx context.Context, base string, account map[string]any) error {
	body, err := json.Marshal(account)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/accounts", bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 500)) // the status is what counts
		return fmt.Errorf("open account %v: %s: %s", account["id"], resp.Status, text)
	}
	return nil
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
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.base+"/state", nil)
	if err != nil {
		return s, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	return s, json.NewDecoder(resp.Body).Decode(&s)
}
