package server

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

// jsonCaller calls the native API as curl would, and checks each response against the served OpenAPI document.
type jsonCaller struct {
	t           *testing.T
	client      *http.Client
	base, token string
}

type jsonReply struct {
	Gid, Phase, Code, Message string
	status                    int
	header                    http.Header
	body                      string
}

func (c jsonCaller) call(method, body string, headers ...string) (reply jsonReply) {
	c.t.Helper()
	must := func(err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(method, err, reply.body)
		}
	}
	request, err := http.NewRequest(http.MethodPost, c.base+nativeService+method, strings.NewReader(body))
	must(err)
	request.Header.Set("Content-Type", "application/json; charset=UTF-8")
	request.Header.Set("Authorization", "Bearer "+c.token)
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response, err := c.client.Do(request)
	must(err)
	raw, err := io.ReadAll(response.Body)
	must(err)
	must(response.Body.Close())
	reply = jsonReply{status: response.StatusCode, header: response.Header, body: string(raw)}
	must(json.Unmarshal(raw, &reply))

	_, _, text := ask(c.t, c.client, http.MethodGet, c.base+"/openapi.json", c.token, "")
	document, err := openapi3.NewLoader().LoadFromData([]byte(text))
	must(err)
	schema := document.Components.Schemas["Error"]
	if reply.status == http.StatusOK {
		schema = document.Paths.Value(nativeService + method).Post.Responses.Status(http.StatusOK).Value.Content["application/json"].Schema
	}
	var value any
	must(json.Unmarshal(raw, &value))
	must(schema.Value.VisitJSON(value))
	return reply
}

func TestNativeAPIOverHTTP(t *testing.T) {
	t.Parallel()
	calls := make(chan string, 100)
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = io.WriteString(w, `{"left":7}`)
		}
		calls <- fmt.Sprint(r.URL.Path, " ", string(body), " ", err)
	}))
	defer participant.Close()
	flags, ca, tokens := securedFlags(t)
	p := serve(t, append(flags, shopTenant, "--body-bytes-max=1048576")...)
	as := func(name string) jsonCaller {
		return jsonCaller{t: t, client: web(t, ca.client()), base: "https://" + p.addr.HTTP, token: tokens[name]}
	}
	shop := as("shop-1")
	order := fmt.Sprintf(`{"wait":"WAIT_FINISHED","branches":[{"id":"a","try_url":"%s/try","confirm_url":"%[1]s/confirm","cancel_url":"%[1]s/cancel","payload":{"n": 1}},
		{"id":"b","after":["a"],"use_results":true,"try_url":"%[1]s/try","confirm_url":"%[1]s/confirm","cancel_url":"%[1]s/cancel"}]}`, participant.URL)

	first := shop.call("Execute", order, "Idempotency-Key", "order-1")
	if first.Phase != "PHASE_COMMITTED" || !strings.Contains(first.body, `"result":{"left":7}`) {
		t.Fatal(first.body)
	}
	if got := []string{<-calls, <-calls, <-calls, <-calls}; got[0] != `/try {"n":1} <nil>` {
		t.Error(got)
	}
	if again := as("shop-2").call("Execute", `{"idempotency_key":"order-1",`+order[1:]); again.Gid != first.Gid || len(calls) != 0 {
		t.Errorf("a repeat by the same tenant ran again: %s", again.body)
	}
	if listed := shop.call("List", ""); !strings.Contains(listed.body, first.Gid) {
		t.Error(listed.body)
	}
	for _, c := range []struct {
		reply  jsonReply
		status int
		want   string
	}{
		{shop.call("Execute", strings.Replace(order, `"n": 1`, `"n": 2`, 1), "Idempotency-Key", "order-1"), 409, "already_exists"},
		{shop.call("Execute", order, "Idempotency-Key", ""), 400, "Idempotency-Key must have exactly one"},
		{shop.call("Begin", `{"idempotency_key":"a"}`, "Idempotency-Key", "b"), 400, "idempotency_key: differs"},
		{shop.call("Execute", `{"branches":[{"id":1}]}`), 400, "branches[0].id: expected a string"},
		{shop.call("Execute", `{"branches":[{"id":"a"}]}`), 400, "needs confirm_url"},
		{shop.call("Execute", order+strings.Repeat(" ", 1<<20)), 413, "body-bytes-max"},
		{shop.call("Execute", order, "Content-Type", "application/x-www-form-urlencoded"), 415, "must be application/json"},
		{as("operator").call("Pay", order), 404, "is not a method"},
		{shop.call("Get?gid=a", ""), 400, "query parameters"},
		{shop.call("Get", `{"gid":"unknown"}`), 404, "not_found"},
		{shop.call("Execute", order, "Authorization", ""), 401, "unauthenticated"},
		{as("viewer").call("Execute", order), 403, "permission_denied"},
		{as("stranger").call("Get", `{"gid":"`+first.Gid+`"}`), 400, "another tenant"},
	} {
		if c.reply.status != c.status || !strings.Contains(c.reply.body, c.want) {
			t.Errorf("got %d %s, want %d %s", c.reply.status, c.reply.body, c.status, c.want)
		}
	}

	gid := shop.call("Begin", "{}").Gid
	stream, err := connect.NewClient[apipb.GetRequest, apipb.Transaction](shop.client, shop.base+"/t/"+shop.token+nativeService+"Watch").
		CallServerStream(t.Context(), connect.NewRequest(&apipb.GetRequest{Gid: gid}))
	if err != nil || !stream.Receive() || stream.Msg().Phase != apipb.Phase_PHASE_PREPARED {
		t.Fatal("Watch did not send the current state:", err)
	}
	shop.call("Abort", `{"gid":"`+gid+`"}`)
	var last apipb.Phase
	for stream.Receive() {
		last = stream.Msg().Phase
	}
	if stream.Err() != nil || last != apipb.Phase_PHASE_ABORTED {
		t.Error(last, stream.Err())
	}
}

func TestNativeAPIOverHTTPIsRateLimited(t *testing.T) {
	t.Parallel()
	c := jsonCaller{t: t, client: web(t, nil), base: "http://" + serve(t, "--begins-per-second=0.001").addr.HTTP}
	if reply := c.call("Begin", "{}"); reply.status != http.StatusOK {
		t.Fatal(reply.body)
	}
	if reply := c.call("Begin", "{}"); reply.status != http.StatusTooManyRequests || reply.header.Get("Retry-After") != "1000" {
		t.Error(reply.status, reply.header, reply.body)
	}
}
