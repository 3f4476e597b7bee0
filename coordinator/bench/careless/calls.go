package careless

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// Call sends one call of a script, and does not remember its answer.
func (c *Client) Call(ctx context.Context, region string, s *Script, call Call) (status int, answer string) {
	timeoutSeconds := 2
	if len(s.Mistakes) == 0 {
		timeoutSeconds = 30
	}
	native := func(method string, body map[string]any) (int, string) {
		body["gid"] = call.Gid
		return c.post(ctx, c.Coordinators[region]+"/lockstep.v1.Coordinator/"+method, body)
	}
	dtm := func(method string, body map[string]any) (int, string) {
		body["gid"], body["trans_type"] = call.Gid, "tcc"
		return c.post(ctx, c.Coordinators[region]+"/api/dtmsvr/"+method, body)
	}
	var branches []map[string]any
	for _, b := range call.Branches {
		branch := map[string]any{"id": b.ID, "confirm_url": b.Confirm, "cancel_url": b.Cancel, "payload": b.Payload, "account": b.Account}
		if call.Verb == "execute" {
			branch["try_url"], branch["no_try"] = b.Try, b.Try == ""
		}
		branches = append(branches, branch)
	}
	switch isDTM := s.Style == StyleDTM; {
	case call.Verb == "execute", call.Verb == "begin" && !isDTM:
		return native(strings.ToUpper(call.Verb[:1])+call.Verb[1:], map[string]any{"branches": branches, "options": map[string]any{"timeout_ms": 1000 * timeoutSeconds}})
	case call.Verb == "begin":
		return dtm("prepare", map[string]any{"timeout_to_fail": timeoutSeconds})
	case call.Verb == "commit" && isDTM:
		return dtm("submit", map[string]any{})
	case call.Verb == "commit":
		return native("Commit", map[string]any{})
	case call.Verb == "abort":
		return native("Abort", map[string]any{})
	case len(call.Branches) == 0:
		return 0, "the branch was forgotten"
	case call.Verb == "register" && isDTM:
		b := call.Branches[0]
		data, err := json.Marshal(b.Payload)
		if err != nil {
			return 0, err.Error()
		}
		return dtm("registerBranch", map[string]any{"branch_id": b.ID, "confirm": b.Confirm, "cancel": b.Cancel, "data": string(data)})
	case call.Verb == "register":
		return native("Register", map[string]any{"branch": branches[0]})
	}
	b := call.Branches[0]
	query := url.Values{"gid": {call.Gid}, "branch_id": {b.ID}, "op": {call.Verb}, "trans_type": {"tcc"}}
	for _, home := range *c.regions.Load() { // The client does not know the account's home, and only that accepts a try.
		if status, answer = c.post(ctx, s.Service.URLs[home]+"/"+b.Name+"/"+call.Verb+"?"+query.Encode(), b.Payload); status == http.StatusOK {
			break
		}
	}
	return status, answer
}

func (c *Client) post(ctx context.Context, address string, body any) (status int, answer string) {
	text, err := json.Marshal(body)
	if err != nil {
		return 0, err.Error()
	}
	return c.Send(ctx, http.MethodPost, address, text)
}

var httpClient = &http.Client{Timeout: 20 * time.Second}

// Send makes any request. It returns the status 0 if there is no answer.
func (c *Client) Send(ctx context.Context, method, address string, body []byte) (status int, answer string) {
	request := web.Request{Client: httpClient, Method: method, URL: address, Body: body}
	if bytes.Contains(body, []byte(`"timeout_ms":2000`)) { // An Execute that is in doubt would wait until the region returns.
		request.Limit = 3 * time.Second
	}
	status, text, err := request.Send(ctx)
	if err != nil {
		return 0, err.Error()
	}
	return status, string(text)
}
