package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/workload"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// timeoutSeconds ends an undecided transaction.
const timeoutSeconds = 8

// protocol is one way to send an order.
type protocol struct {
	name        string
	canBeGlobal bool
	send        sender
	effects     func(*order) map[string]int64
}

var (
	execute = protocol{"execute", true, (*player).executeOrder, func(o *order) map[string]int64 {
		return map[string]int64{o.from: -o.amount, o.to: o.amount, pointsOf(o.from): o.amount}
	}}
	clientTCC = protocol{"tcc", true, (*player).clientTCC, transfer}
	saga      = protocol{"dtm-saga", false, (*player).dtmSaga, func(o *order) map[string]int64 {
		return map[string]int64{pointsOf(o.from): -o.amount, pointsOf(o.to): o.amount}
	}}
	transactionProtocols = []protocol{execute, clientTCC, saga, {"dtm-tcc", true, (*player).dtmTCC, transfer},
		{"dtm-message", true, (*player).dtmMessage, func(o *order) map[string]int64 { return map[string]int64{pointsOf(o.to): o.amount % 1000} }}}
)

func transfer(o *order) map[string]int64 { return map[string]int64{o.from: -o.amount, o.to: o.amount} }

var (
	errConflict  = errors.New("409")
	errUndecided = errors.New("not decided yet")
)

func (o *order) durability() string {
	if o.global {
		return "global"
	}
	return "regional"
}

func (p *player) tx(o *order) client.Tx {
	options := client.Options{Timeout: timeoutSeconds * time.Second, RetryInterval: 200 * time.Millisecond, Durability: client.Regional}
	if o.global {
		options.Durability = client.Global
	}
	return client.Tx{Gid: o.Key, Branches: workload.Branches(p.d, o.from, o.to, o.amount), Options: options}
}

func outcome(state client.State, err error) (history.Value, error) {
	switch {
	case client.Retryable(err):
		return history.None, err
	case err != nil:
		return history.None, fmt.Errorf("%w: %w", checkout.ErrRejected, err)
	case state.Committed():
		return history.Committed, nil
	case state.Aborted():
		return history.Aborted, nil
	}
	return history.None, errUndecided
}

// executeOrder transfers money and awards the payer points by a message.
func (p *player) executeOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	tx := p.tx(o)
	tx.Messages = []client.Message{{ID: "points", URL: pointsAction, Payload: []byte(pointsPayload(o.from, o.amount))}}
	return outcome(p.native[region].Execute(ctx, tx, client.Decided))
}

func (p *player) clientTCC(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.beginAndTry(ctx, o, region, true)
}

// giveUp is a client that aborts even if its tries succeed.
func (p *player) giveUp(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.beginAndTry(ctx, o, region, false)
}

func (p *player) beginAndTry(ctx context.Context, o *order, region int, commit bool) (history.Value, error) {
	c, tx := p.native[region], p.tx(o)
	for i := range tx.Branches {
		tx.Branches[i].Try = ""
	}
	if value, err := outcome(c.Begin(ctx, tx)); !errors.Is(err, errUndecided) {
		return value, err
	}
	for _, b := range tx.Branches {
		if err := p.try(ctx, o, b, region); errors.Is(err, errConflict) {
			commit = false
		} else if err != nil {
			return history.None, err
		}
	}
	var value history.Value
	var err error
	if commit {
		value, err = outcome(c.Commit(ctx, o.Key, client.Decided))
	} else {
		value, err = outcome(c.Abort(ctx, o.Key, "the client gave up", client.Decided))
	}
	if errors.Is(err, checkout.ErrRejected) { // it was decided the other way meanwhile
		return outcome(c.Begin(ctx, tx))
	}
	return value, err
}

// try makes a client's own try, which has no epoch, in whichever region accepts or refuses it.
func (p *player) try(ctx context.Context, o *order, b client.Branch, region int) (err error) {
	path := p.d.Participant.Of(b.ID).Try + "?" + url.Values{"gid": {o.Key}, "trans_type": {"tcc"}, "branch_id": {b.ID}, "op": {"try"}}.Encode()
	for _, i := range []int{region, 1 - region} {
		err = p.call(ctx, p.d.Regions[i].Tap.URL()+path, http.Header{"Lockstep-Durability": {o.durability()}}, json.RawMessage(b.Payload), nil)
		if err == nil || errors.Is(err, errConflict) {
			break
		}
	}
	return err
}

func (p *player) dtmURL(region int, verb string) string {
	return "http://" + p.d.All()[region].HTTP[0] + "/api/dtmsvr/" + verb
}

func (p *player) dtm(ctx context.Context, o *order, region int, mode, verb string, fields map[string]any) error {
	body := map[string]any{"gid": o.Key, "trans_type": mode}
	if verb != "registerBranch" {
		maps.Copy(body, map[string]any{"timeout_to_fail": timeoutSeconds, "retry_interval": 1, "branch_headers": map[string]string{"Lockstep-Durability": o.durability()}})
	}
	maps.Copy(body, fields)
	return p.call(ctx, p.dtmURL(region, verb), nil, body, nil)
}

// dtmOutcome interprets the answer to a DTM request. DTM answers a repeat of any finished transaction with 409, so its clients query the status.
func (p *player) dtmOutcome(ctx context.Context, o *order, region int, success history.Value, err error) (history.Value, error) {
	if err == nil {
		return success, nil
	}
	if !errors.Is(err, errConflict) {
		return history.None, err
	}
	var answer struct{ Transaction struct{ Status string } }
	if err := p.call(ctx, p.dtmURL(region, "query?gid="+url.QueryEscape(o.Key)), nil, nil, &answer); err != nil {
		return history.None, err
	}
	switch answer.Transaction.Status {
	case "succeed":
		return history.Committed, nil
	case "aborting", "failed":
		return history.Aborted, nil
	}
	return history.None, errUndecided
}

func (p *player) dtmTCC(ctx context.Context, o *order, region int) (history.Value, error) {
	if err := p.dtm(ctx, o, region, "tcc", "prepare", nil); err != nil {
		return p.dtmOutcome(ctx, o, region, history.None, err)
	}
	for _, b := range p.tx(o).Branches {
		branch := map[string]any{"branch_id": b.ID, "confirm": b.Confirm, "cancel": b.Cancel, "data": string(b.Payload)}
		if err := p.dtm(ctx, o, region, "tcc", "registerBranch", branch); err != nil {
			return p.dtmOutcome(ctx, o, region, history.None, err)
		}
		if err := p.try(ctx, o, b, region); errors.Is(err, errConflict) {
			return p.dtmOutcome(ctx, o, region, history.Aborted, p.dtm(ctx, o, region, "tcc", "abort", nil))
		} else if err != nil {
			return history.None, err
		}
	}
	return p.dtmOutcome(ctx, o, region, history.Committed, p.dtm(ctx, o, region, "tcc", "submit", nil))
}

func (p *player) dtmSaga(ctx context.Context, o *order, region int) (history.Value, error) {
	step := map[string]string{"action": pointsAction, "compensate": pointsCompensate}
	return p.dtmOutcome(ctx, o, region, history.Committed, p.dtm(ctx, o, region, "saga", "submit", map[string]any{
		"wait_result": true, "steps": []any{step, step}, "payloads": []string{pointsPayload(o.from, -o.amount), pointsPayload(o.to, o.amount)}}))
}

func (p *player) dtmMessage(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.dtmOutcome(ctx, o, region, history.Committed, p.dtm(ctx, o, region, "msg", "submit", map[string]any{
		"steps": []any{map[string]string{"action": pointsAction}}, "payloads": []string{pointsPayload(o.to, o.Effects[pointsOf(o.to)])}}))
}

// call posts in as JSON, or sends a GET if in is nil, and decodes a successful response into out.
func (p *player) call(ctx context.Context, url string, header http.Header, in, out any) error {
	status, raw, err := p.roundTrip(ctx, url, header, in)
	switch {
	case err != nil:
		return err
	case status == http.StatusConflict:
		return fmt.Errorf("%w: %s", errConflict, raw)
	case status == http.StatusBadRequest:
		return fmt.Errorf("%w: %s", checkout.ErrRejected, raw)
	case status/100 != 2:
		return fmt.Errorf("%s: %d: %s", url, status, raw)
	case out == nil:
		return nil
	}
	return json.Unmarshal(raw, out)
}

func (p *player) roundTrip(ctx context.Context, url string, header http.Header, in any) (status int, raw []byte, err error) {
	response, err := p.http.Call(ctx, url, header, in)
	return response.Status, response.Body, err
}
