package server

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// noise returns text that does not compress below three quarters of its size.
func noise(size int) string {
	raw := make([]byte, size/4*3)
	rand.Read(raw)
	return base64.StdEncoding.EncodeToString(raw)
}

func (p *process) askDTM(method, body string) (int, string) {
	p.t.Helper()
	verb := http.MethodPost
	if body == "" {
		verb = http.MethodGet
	}
	code, _, answer := ask(p.t, web(p.t, nil), verb, "http://"+p.addr.HTTP+"/api/dtmsvr/"+method, "", body)
	return code, answer
}

func (p *process) wantDTM(code int, text, method, body string) {
	p.t.Helper()
	if got, answer := p.askDTM(method, body); got != code || !strings.Contains(answer, text) {
		p.t.Fatalf("%s: %d %.300s, want %d with %q", method, got, answer, code, text)
	}
}

func TestPartsThatEachPassTheirLimitAreDecidedTogether(t *testing.T) {
	t.Parallel()
	regions, _ := regionPair(t, "--durability=global", "--wait-max=10s")
	east, s := regions["east"], openShop(t)
	gid := dtmClients(t, east)[0].newGid()
	east.wantDTM(200, "SUCCESS", "prepare", fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","custom_data":%q}`, gid, noise(47<<10)))
	east.wantDTM(200, "SUCCESS", "registerBranch", fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","branch_id":"01","confirm":%q,"cancel":%[2]q,"data":%q}`, gid, s.url, noise(47<<10)))
	east.wantDTM(200, "SUCCESS", "submit", fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","wait_result":true,"branch_headers":{"X-Noise":%q}}`, gid, noise(4<<10)))
}

func TestAWorkflowIsRefusedWhatItCouldNotStore(t *testing.T) {
	t.Parallel()
	regions, arb := regionPair(t, "--survive=region", "--wait-max=10s", "--arbiter-budget-mib=2")
	east := regions["east"]
	gid := dtmClients(t, east)[0].newGid()
	prepare := fmt.Sprintf(`{"gid":%q,"trans_type":"workflow","custom_data":"{\"name\":\"big\"}","branch_headers":{"Lockstep-Durability":"global"}}`, gid)
	east.wantDTM(500, "lockstep region upgrade-format", "prepareWorkflow", prepare)
	if err := arb.RaiseRecordFormat(t.Context(), record.OpenFormat); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the workflow is admitted", func() bool { code, _ := east.askDTM("prepareWorkflow", prepare); return code == 200 })
	for _, id := range []string{"01", "02"} {
		east.wantDTM(200, "SUCCESS", "registerBranch", fmt.Sprintf(`{"gid":%q,"trans_type":"workflow","branch_id":%q,"op":"action","status":"succeed","data":%q}`, gid, id, noise(300<<10)))
	}
	east.wantDTM(429, "--arbiter-budget-mib", "prepareWorkflow", strings.Replace(prepare, gid, "{"+gid+"}second", 1))
	east.wantDTM(200, "SUCCESS", "submit", fmt.Sprintf(`{"gid":%q,"trans_type":"workflow","req_extra":{"status":"succeed","result":%q}}`, gid, noise(900<<10)))
	east.wantDTM(200, "the result was too large to store", "prepareWorkflow", prepare)
}

func TestATransactionThatOnlyTheArbiterHasIsNotReportedAsAbsent(t *testing.T) {
	t.Parallel()
	regions, arb := regionPair(t, "--survive=region")
	east, s := regions["east"], openShop(t)
	newGid := dtmClients(t, east)[0].newGid
	// These are the writes of a holder that died before it stored them.
	submitted := func(mode txn.Mode) (*record.Tx, arbiter.Decision) {
		gid := newGid()
		spec := txn.Spec{Mode: mode, Opt: txn.Options{Durability: txn.Global}, Branches: []txn.Branch{{ID: "01", Try: s.url, Confirm: s.url}}}
		state, _, err := txn.Step(txn.State{Gid: txn.Gid(gid)}, txn.Submit{At: 1, Epoch: 101, Spec: spec})
		tx := &record.Tx{State: state}
		body, encodeErr := tx.EncodeOpen(101)
		if err != nil || encodeErr != nil || tx.Close() != nil {
			t.Fatal(err, encodeErr)
		}
		return tx, arbiter.Decision{Slot: slot.Of(gid), Gid: gid, Epoch: 101, Body: body}
	}
	_, saga := submitted(txn.ModeSaga)
	decided, message := submitted(txn.ModeMsg)
	message.Body = decided.Closed
	if _, err := arb.KeepOpen(t.Context(), saga, 1, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := arb.Decide(t.Context(), message); err != nil {
		t.Fatal(err)
	}

	east.wantDTM(503, "repeat the request", "query?gid="+message.Gid, "")
	eventually(t, "the message is delivered", func() bool { return s.confirmed(message.Gid) })
	eventually(t, "the saga is reported as absent", func() bool { code, _ := east.askDTM("query?gid="+saga.Gid, ""); return code == 200 })
	if left, err := arb.OpenGids(t.Context(), saga.Slot); len(left) > 0 || err != nil || s.confirmed(saga.Gid) {
		t.Errorf("the absent saga has run, or a failover would run %v: %v", left, err)
	}
}

func TestARepeatedSubmitOfACommitIsNoFailure(t *testing.T) {
	t.Parallel()
	regions, _ := regionPair(t, "--survive=region")
	east, s := regions["east"], openShop(t)
	for _, mode := range []string{"saga", "msg"} {
		submit := fmt.Sprintf(`{"gid":%q,"trans_type":%q,"wait_result":true,"steps":[{"action":%q}],"payloads":["{}"]}`, dtmClients(t, east)[0].newGid(), mode, s.url)
		east.wantDTM(200, "SUCCESS", "submit", submit)
		regions["west"].wantDTM(200, "SUCCESS", "submit", submit)
	}
}
