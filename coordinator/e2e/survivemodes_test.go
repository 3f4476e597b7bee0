package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/dtm-labs/dtm/client/dtmcli"
	"github.com/dtm-labs/dtm/client/dtmcli/dtmimp"
	"github.com/dtm-labs/dtm/client/dtmgrpc"
	"github.com/dtm-labs/dtm/client/workflow"
	"github.com/go-resty/resty/v2"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire/dtmwiretest"
)

// This file leaves sagas, XA transactions and a workflow half done at east.

// submitSaga withdraws, and then calls a last step that east cannot reach.
func (a *dtmApp) submitSaga(name, last string) {
	amount, withdraw, refund := wrapperspb.Int64(dtmAmount), a.endpoint("withdraw"), a.endpoint("refund")
	if a.isGRPC() {
		a.must(dtmgrpc.NewSagaGrpc(a.server("east"), a.gid(name)).Add(withdraw, refund, amount).Add(a.endpoint(last), "", amount).Submit())
	} else {
		a.must(dtmcli.NewSaga(a.server("east"), a.gid(name)).Add(withdraw, refund, amount).Add(a.endpoint(last), "", amount).Submit())
	}
	eventually(a.t, time.Minute, "east has sent the last step", func() bool { return len(a.participant.Calls(a.gid(name), "02", "*")) > 0 })
}

// beginXA registers one branch, and submits it if its phase two is a commit. SQLite has no XA, so a hold stands for the prepared branch.
func (a *dtmApp) beginXA(name, phaseTwo string) {
	base := dtmimp.NewTransBase(a.gid(name), "xa", "http://"+a.coord["east"].addr.HTTP+"/api/dtmsvr", "")
	base.TimeoutToFail = 3600 // Only the failover can abort it.
	a.must(dtmimp.TransCallDtm(base, "prepare"))
	a.must(dtmimp.TransRegisterBranch(base, map[string]string{"url": a.endpoint(phaseTwo), "branch_id": "01"}, "registerBranch"))
	barrier, err := dtmcli.BarrierFrom("xa", a.gid(name), "01", dtmimp.OpAction)
	a.must(err)
	a.must(a.post(barrier, "debitTry", dtmAmount))
	if phaseTwo == "xaCommit" {
		a.must(dtmimp.TransCallDtm(base, "submit"))
	}
}

// beginWorkflow records the first of two steps at east. The check requires that west's callback runs only the second.
func (a *dtmApp) beginWorkflow() (check func()) {
	name, gid := fmt.Sprint("two-steps-", time.Now().UnixNano()), a.gid("workflow") // The SDK's registry outlives the test.
	var isEastLost atomic.Bool
	callback := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isEastLost.Load() || workflow.ExecuteByQS(r.URL.Query(), nil) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	a.t.Cleanup(callback.Close)
	var runs [2]atomic.Int64
	errCrashed := errors.New("the client has crashed")
	workflow.InitHTTP(a.server("east"), callback.URL)
	a.must(workflow.Register(name, func(wf *workflow.Workflow, _ []byte) error {
		for i := range runs {
			if i == 1 && !isEastLost.Load() {
				return errCrashed
			}
			if _, err := wf.NewBranch().Do(func(*dtmcli.BranchBarrier) ([]byte, error) { runs[i].Add(1); return nil, nil }); err != nil {
				return err
			}
		}
		return nil
	}, func(wf *workflow.Workflow) { wf.RetryInterval = 1 }))
	if _, err := workflow.ExecuteCtx(a.t.Context(), name, gid, nil); !errors.Is(err, errCrashed) {
		a.t.Fatalf("the first execution: %v", err)
	}
	return func() {
		workflow.InitHTTP(a.server("west"), callback.URL) // A load balancer would do this.
		isEastLost.Store(true)
		a.awaitDTMStatus("west", gid, dtmcli.StatusSucceed)
		if first, second := runs[0].Load(), runs[1].Load(); first != 1 || second != 1 {
			a.t.Errorf("the workflow's steps ran %d and %d times, want once each", first, second)
		}
	}
}

// beginLongSaga submits a saga whose second step waits until the check. It must delay neither the mode, nor a rejoin, nor a failback.
func (s survivor) beginLongSaga() (check func()) {
	participant, gid := dtmwiretest.NewParticipant(s.t), s.eastGid("long-saga")
	var mayFinish atomic.Bool
	participant.AlwaysDo("*", "*", func(c dtmwiretest.Call) dtmwiretest.Answer {
		if c.Name == "second" && !mayFinish.Load() {
			return dtmwiretest.Ongoing
		}
		return dtmwiretest.Success
	})
	saga := dtmcli.NewSaga("http://"+s.coord["east"].addr.HTTP+"/api/dtmsvr", gid)
	saga.RetryInterval = 1
	for _, step := range []string{"first", "second", "third"} {
		saga.Add(participant.HTTP(step), participant.HTTP("undo"), struct{}{})
	}
	if err := saga.Submit(); err != nil {
		s.t.Fatal(err)
	}
	return func() {
		mayFinish.Store(true)
		s.awaitDTMStatus("east", gid, dtmcli.StatusSucceed)
		if first, undone := len(participant.Calls(gid, "01", "*")), len(participant.Calls(gid, "*", dtmimp.OpCompensate)); first != 1 || undone != 0 {
			s.t.Errorf("the long saga has %d calls of its first step, and %d compensations", first, undone)
		}
	}
}

func (s survivor) awaitDTMStatus(region, gid, status string) {
	eventually(s.t, time.Minute, fmt.Sprintf("%s reports %s as %s", region, gid, status), func() bool {
		var reply struct{ Transaction struct{ Status string } }
		_, err := resty.New().R().SetResult(&reply).Get("http://" + s.coord[region].addr.HTTP + "/api/dtmsvr/query?gid=" + url.QueryEscape(gid))
		return err == nil && reply.Transaction.Status == status
	})
}
