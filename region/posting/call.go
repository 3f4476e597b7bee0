package posting

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// ErrRefused means that a participant has refused a call, which then had no effect.
var ErrRefused = errors.New("refused")

// ErrOngoing means that a participant has asked for a call to be repeated later.
var ErrOngoing = errors.New("not finished")

// Call makes one call of a decision, and waits for its answer.
func (r Runner) Call(ctx context.Context, c *engine.Call) error {
	if r.Invoker == nil {
		return r.callDirectly(ctx, c)
	}
	answered := make(chan engine.CallResult, 1)
	r.Invoker.Start(c, func(result engine.CallResult) { answered <- result })
	result := <-answered // The invoker limits the time, and ends its calls with the process.
	switch result.Outcome {
	case txn.Done:
		return nil
	case txn.Refused:
		return fmt.Errorf("%s was %w: %s", c.OpWord, ErrRefused, result.Text)
	case txn.Ongoing:
		return fmt.Errorf("%s is %w: %s", c.OpWord, ErrOngoing, result.Text)
	default:
		return fmt.Errorf("%s failed: %s", c.OpWord, result.Text)
	}
}

// callDirectly sends what package invoke would send over HTTP. An answer other than 200 is a *protocol.StatusError.
func (r Runner) callDirectly(ctx context.Context, c *engine.Call) error {
	if len(c.Results) > 0 {
		return fmt.Errorf("%s needs the results of earlier branches, which only a coordinator sends", c.OpWord)
	}
	client := protocol.Client{HTTP: r.HTTP, Header: headerOf(c)}
	separator := "?"
	if strings.Contains(c.URL, "?") {
		separator = "&"
	}
	query := url.Values{"gid": {string(c.Gid)}, "trans_type": {c.Mode.String()}, "branch_id": {string(c.Branch)}, "op": {c.OpWord}}
	body, err := client.Do(ctx, http.MethodPost, c.URL+separator+query.Encode(), c.Payload)
	if protocol.HasStatus(err, http.StatusConflict) {
		return fmt.Errorf("%s was %w: %w", c.OpWord, ErrRefused, err)
	} else if protocol.HasStatus(err, http.StatusTooEarly) {
		return fmt.Errorf("%s is %w: %w", c.OpWord, ErrOngoing, err)
	} else if err != nil {
		return fmt.Errorf("%s failed: %w", c.OpWord, err)
	}
	var answer struct {
		Result string `json:"dtm_result"`
	}
	if json.Unmarshal(body, &answer) == nil && answer.Result != "" && !strings.EqualFold(answer.Result, "SUCCESS") {
		return fmt.Errorf("%s failed: %s", c.OpWord, txn.Clip(string(body)))
	}
	return nil
}

func headerOf(c *engine.Call) http.Header {
	header := http.Header{"Content-Type": {"application/json"}}
	for name, value := range c.Headers {
		if !strings.HasPrefix(strings.ToLower(name), "lockstep-") {
			header.Set(name, value)
		}
	}
	if c.Epoch > 0 {
		header.Set("Lockstep-Slot", strconv.Itoa(c.Slot))
		header.Set("Lockstep-Epoch", strconv.FormatUint(c.Epoch, 10))
	}
	if c.AccountEpoch > 0 {
		header.Set("Lockstep-Account-Slot", strconv.Itoa(c.AccountSlot))
		header.Set("Lockstep-Account-Epoch", strconv.FormatUint(c.AccountEpoch, 10))
	}
	if c.Global {
		header.Set("Lockstep-Durability", "global")
	}
	if mark := c.RepairMark(); mark != "" {
		header.Set("Lockstep-Repair", mark)
	}
	if c.Rerun {
		header.Set(protocol.RerunHeader, "true")
	}
	if begun := c.BegunMark(); begun != "" {
		header.Set(protocol.BegunHeader, begun)
	}
	return header
}
