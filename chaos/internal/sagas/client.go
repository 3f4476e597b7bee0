package sagas

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file has the client's side of DTM's protocol. A coordinator is named by its URL, which ends in /api/dtmsvr/.

const (
	attemptLimit = 5 * time.Second
	pause        = 400 * time.Millisecond
)

var (
	errFailure    = errors.New("409")
	errOverloaded = errors.New("429")
	errUnfinished = errors.New("it has not finished")
)

func (w *Workload) call(ctx context.Context, url string, in any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()
	response, err := w.HTTP.Call(ctx, url, nil, in)
	switch {
	case err != nil:
		return nil, err
	case response.Status == http.StatusConflict:
		return nil, fmt.Errorf("%w: %s", errFailure, response.Body)
	case response.Status == http.StatusTooManyRequests:
		return nil, fmt.Errorf("%w: %s", errOverloaded, response.Body)
	case response.Status != http.StatusOK:
		return nil, fmt.Errorf("%s: %s", url, response)
	}
	return response.Body, nil
}

// request returns the body of a prepare or a submit, as DTM's Go SDK sends it.
func (w *Workload) request(t *transaction) map[string]any {
	step := map[string]string{"action": w.server.URL + actionPath}
	body := map[string]any{"gid": t.gid, "trans_type": "saga", "wait_result": t.waitsForResult, "retry_limit": t.retryLimit,
		"timeout_to_fail": int(t.timeout.Seconds()), "retry_interval": int(cmp.Or(t.retryInterval, time.Second).Seconds())}
	if t.isMessage {
		body["trans_type"] = "msg"
	} else {
		step["compensate"] = w.server.URL + compensatePath
	}
	if t.isMessage && t.isPrepared {
		body["query_prepared"] = w.server.URL + checkBackPath
	}
	if t.isConcurrent {
		body["custom_data"] = `{"concurrent":true}`
	}
	body["steps"] = slices.Repeat([]any{step}, stepCount)
	body["payloads"] = slices.Repeat([]string{`{"account":"alice","amount":30}`}, stepCount)
	return body
}

// send makes one attempt at the requests that have not been acknowledged. It never repeats an acknowledged submit,
// because the repeat would replace a lost transaction.
func (w *Workload) send(ctx context.Context, t *transaction, coordinator string) error {
	if t.is(func(t *transaction) bool { return t.isPrepared && !t.hasPrepared }) {
		// A repeat gets 409 if the check-back has already decided.
		if _, err := w.call(ctx, coordinator+"prepare", w.request(t)); err != nil && !errors.Is(err, errFailure) {
			return err
		}
		t.locked(t.notePrepared)
	}
	if t.is(func(t *transaction) bool { return t.isSent }) {
		return nil
	}
	_, err := w.call(ctx, coordinator+"submit", w.request(t))
	t.locked(func() { err = t.noteSubmit(err, coordinator) })
	return err
}

// notePrepared also runs the local transaction of a message's sender.
func (t *transaction) notePrepared() {
	t.hasPrepared, t.isAcknowledged = true, true
	if t.isMessage && !t.skipsLocalCommit {
		t.local = cmp.Or(t.local, history.Committed)
	}
	t.isSent = t.skipsSubmit || t.local == history.Aborted
}

// noteSubmit returns the error if the submit must be repeated.
func (t *transaction) noteSubmit(err error, coordinator string) error {
	t.attempts++
	isFailure := errors.Is(err, errFailure)
	switch {
	case err != nil && !isFailure:
		return err
	case err == nil && (t.isMessage || t.waitsForResult):
		t.noteAnswer(history.Committed, coordinator)
	case isFailure && t.attempts == 1 && !t.isPrepared: // DTM answers a repeat of any finished transaction with 409.
		t.noteAnswer(history.Aborted, coordinator)
	}
	t.isSent, t.isAcknowledged = true, true
	return nil
}

// query records a coordinator's answer. It returns errUnfinished unless the transaction has finished or is lost.
func (w *Workload) query(ctx context.Context, t *transaction, coordinator string) error {
	body, err := w.call(ctx, coordinator+"query?gid="+t.gid, nil)
	if err != nil {
		return err
	}
	var answer struct{ Transaction struct{ Status string } }
	if err := json.Unmarshal(body, &answer); err != nil {
		return fmt.Errorf("decode the answer of %squery: %w", coordinator, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	status := answer.Transaction.Status
	switch {
	case status == "succeed", status == "submitted" && t.isMessage:
		t.noteAnswer(history.Committed, coordinator)
	case status == "failed", status == "aborting":
		t.noteAnswer(history.Aborted, coordinator)
	case status == "" && !w.MayForget:
		t.violate("it was acknowledged, but %s does not know it", coordinator)
	}
	if !slices.Contains([]string{"succeed", "failed", ""}, status) {
		return fmt.Errorf("%w: %s reports the status %s", errUnfinished, coordinator, status)
	}
	t.hasFinished = true
	return nil
}

// advance makes one attempt to see the transaction finish.
func (w *Workload) advance(ctx context.Context, t *transaction, coordinator string) error {
	if err := w.send(ctx, t, coordinator); err != nil {
		return err
	}
	if t.kind != &longSaga {
		return w.query(ctx, t, coordinator)
	}
	// One that no longer waits at its participant may still need a wake-up, because a failover spreads calls over their retry interval.
	if !t.is((*transaction).isWaiting) {
		if err := w.query(ctx, t, coordinator); !errors.Is(err, errUnfinished) {
			return err
		}
	}
	if _, err := w.call(ctx, coordinator+"resetNextCronTime", map[string]string{"gid": t.gid}); err != nil {
		return err
	}
	if err := bench.Sleep(ctx, pause); err != nil {
		return err
	}
	return w.query(ctx, t, coordinator)
}

// repeat makes attempts until one succeeds, for at most HangAfter.
func (w *Workload) repeat(ctx context.Context, t *transaction, attempt func() error) error {
	for deadline := time.Now().Add(w.HangAfter); ; {
		err := attempt()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) || bench.Sleep(ctx, pause) != nil {
			return fmt.Errorf("%s (%s): %w", t.gid, t.name, err)
		}
	}
}
