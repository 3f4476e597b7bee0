//go:build servers

package dtmcompat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dtm-labs/dtm/client/dtmgrpc/dtmgpb"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
)

// withoutRetries keeps both servers to a transaction's first pass.
const withoutRetries = "RetryInterval: 3600\nTimeoutToFail: 3600\nRequestTimeout: 30\n"

// observation is what users see of one case.
type observation struct {
	Succeeded bool
	Status    string
	Calls     []string
}

// send makes one request of a case and reports whether it succeeded.
func (c *testCase) send(t *testing.T, to coordinator, conn *grpc.ClientConn, verb, gid, url string) bool {
	body := object{"gid": gid, "trans_type": c.mode, "protocol": c.transport, "wait_result": true, "branch_headers": c.headers}
	request := &dtmgpb.DtmRequest{Gid: gid, TransType: c.mode, TransOptions: &dtmgpb.DtmTransOptions{WaitResult: true, BranchHeaders: c.headers}}
	var message any = request
	if verb == "registerBranch" {
		payload := map[string]string{"tcc": c.payload}[c.mode]
		body = object{"gid": gid, "trans_type": c.mode, "branch_id": "01", "confirm": url, "cancel": url, "url": url, "data": payload}
		message = &dtmgpb.DtmBranchRequest{Gid: gid, TransType: c.mode, BranchID: "01", BusiPayload: []byte(payload), Data: map[string]string{"confirm": url, "cancel": url, "url": url}}
	} else if c.mode == "saga" || c.mode == "msg" {
		body["steps"], body["payloads"] = []object{{"action": url}}, []string{c.payload}
		request.Steps, request.BinPayloads = fmt.Sprintf(`[{"action":%q}]`, url), [][]byte{[]byte(c.payload)}
	}
	switch c.transport {
	case overGRPC:
		return conn.Invoke(t.Context(), "/dtmgimp.Dtm/"+strings.ToUpper(verb[:1])+verb[1:], message, &emptypb.Empty{}) == nil
	case overRPC:
		var answer struct{ Error any }
		status, raw := to.request(t, "POST", "json-rpc", object{"jsonrpc": "2.0", "id": "1", "method": verb, "params": body})
		return status == 200 && json.Unmarshal(raw, &answer) == nil && answer.Error == nil
	}
	status, _ := to.request(t, "POST", "dtmsvr/"+verb, body)
	return status == 200
}

func observe(t *testing.T, at coordinator, p *participant, cases []*testCase) (all []observation) {
	conn, err := grpc.NewClient(at.grpc, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	for i, c := range cases {
		verbs, gid, succeeded := []string{"submit"}, fmt.Sprintf("case-%04d", i), true
		if c.mode == "tcc" || c.mode == "xa" {
			verbs = []string{"prepare", "registerBranch", "submit"}
		}
		p.script(c.replies...)
		for _, verb := range verbs {
			succeeded = succeeded && c.send(t, at, conn, verb, gid, p.addresses.Replace(c.url))
		}
		all = append(all, observation{succeeded, at.status(t, gid), p.script()})
	}
	must(t, conn.Close())
	return all
}

// compare requires equal results, or a difference that dtm-differences.md lists.
func compare(t *testing.T, name string, row int, dtm, lockstep any) {
	t.Helper()
	diff := cmp.Diff(dtm, lockstep)
	if row == 0 {
		if diff != "" {
			t.Errorf("%s:\n     DTM: %.900v\nLockstep: %.900v", name, dtm, lockstep)
		}
		return
	}
	guide, err := os.ReadFile("../../../docs/reference/dtm-differences.md")
	must(t, err)
	if diff == "" {
		t.Errorf("%s: difference %d no longer exists", name, row)
	} else if !strings.Contains(string(guide), fmt.Sprintf("\n| %d |", row)) {
		t.Errorf("%s: dtm-differences.md does not list difference %d", name, row)
	}
}

func TestBranchCallsMatchDTM(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{overHTTP, overRPC, overGRPC} {
		t.Run(transport, func(t *testing.T) {
			p, cases := newParticipant(t), generate(t, transport)
			dtm, lockstep := observe(t, startDTM(t, withoutRetries), p, cases), observe(t, startLockstep(t, withoutRetries), p, cases)
			if !dtm[0].Succeeded || len(dtm[0].Calls) != 1 {
				t.Fatalf("DTM did not run the plain saga: %+v", dtm[0])
			}
			differing := 0
			for i, c := range cases {
				compare(t, c.name, c.difference, dtm[i], lockstep[i])
				if differing += min(c.difference, 1); c.difference != 0 && lockstep[i].Status != c.want {
					t.Errorf("%s: Lockstep ended with %q, want %q", c.name, lockstep[i].Status, c.want)
				}
			}
			t.Logf("%d cases, %d with a documented difference", len(cases), differing)
		})
	}
}

// shape replaces the values in a JSON document with their types.
func shape(value any) string {
	switch v := value.(type) {
	case object:
		var fields []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			switch name {
			case "next_cron_time", "next_cron_interval": // difference 24
			case "create_time", "update_time": // DTM leaves them null in a registered branch.
				fields = append(fields, name)
			default:
				fields = append(fields, name+":"+shape(v[name]))
			}
		}
		return "{" + strings.Join(fields, " ") + "}"
	case []any:
		var items []string
		for _, item := range v {
			items = append(items, shape(item))
		}
		return fmt.Sprint(items)
	}
	return fmt.Sprintf("%T", value)
}

func TestAdminRoutesMatchDTM(t *testing.T) {
	t.Parallel()
	dtm, lockstep := startDTM(t, ""), startLockstep(t, "")
	open, url := object{"gid": "open", "trans_type": "tcc"}, newParticipant(t).addresses.Replace(defaultURL[overHTTP])
	for _, r := range []struct {
		route string
		body  object
	}{
		{route: "GET ping"}, {route: "POST ping"}, {route: "GET metrics"}, {route: "GET dtmsvr/version"}, {route: "GET dtmsvr/newGid"},
		{route: "GET dtmsvr/all"}, {route: "GET dtmsvr/query?gid=unknown"}, {route: "GET dtmsvr/query"},
		{route: "POST dtmsvr/submit", body: saga("done", url)}, {route: "POST dtmsvr/submit", body: saga("done", url)},
		{route: "GET dtmsvr/query?gid=done"}, {route: "GET dtmsvr/all?limit=10"}, {route: "GET dtmsvr/all?status=failed"}, {route: "GET dtmsvr/all?gid=done"},
		{route: "POST dtmsvr/prepare", body: open}, {route: "POST dtmsvr/prepare", body: open},
		{route: "POST dtmsvr/registerTccBranch", body: object{"gid": "open", "trans_type": "tcc", "branch_id": "01", "confirm": url, "cancel": url}},
		{route: "GET dtmsvr/query?gid=open"}, {route: "POST dtmsvr/resetNextCronTime", body: open}, {route: "GET dtmsvr/resetCronTime?timeout=99999"},
		{route: "POST dtmsvr/forceStop", body: open}, {route: "POST dtmsvr/forceStop", body: open}, {route: "POST dtmsvr/abort", body: open},
		{route: "POST dtmsvr/prepareWorkflow", body: object{"gid": "w", "trans_type": "workflow", "custom_data": `{"name":"w","data":""}`}},
		{route: "POST dtmsvr/submit", body: object{"gid": "w", "trans_type": "workflow", "req_extra": object{"status": "succeed"}}},
		{route: "GET dtmsvr/subscribe?topic=t&url=" + url}, {route: "GET dtmsvr/subscribe?topic=t&url=" + url},
		{route: "GET dtmsvr/queryKV?cat=topics&key=t"}, {route: "GET dtmsvr/scanKV?cat=topics"},
		{route: "GET dtmsvr/unsubscribe?topic=t&url=" + url}, {route: "DELETE dtmsvr/topic/t"}, {route: "DELETE dtmsvr/topic/t"},
	} {
		ask := func(c coordinator) string {
			method, path, _ := strings.Cut(r.route, " ")
			status, raw := c.request(t, method, path, r.body)
			var value any
			if json.Unmarshal(raw, &value) != nil {
				return fmt.Sprint(status, " text")
			}
			return fmt.Sprint(status, " ", shape(value))
		}
		compare(t, r.route, 0, ask(dtm), ask(lockstep))
	}
}
