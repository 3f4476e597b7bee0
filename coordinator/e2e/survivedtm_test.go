package e2e

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dtm-labs/dtm/client/dtmcli"
	"github.com/dtm-labs/dtm/client/dtmcli/dtmimp"
	"github.com/dtm-labs/dtm/client/dtmgrpc"
	"github.com/dtm-labs/logger"
	"github.com/go-resty/resty/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire/dtmwiretest"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// dtmBalances are those of one transfer, which has its own payer and payee.
type dtmBalances struct{ payer, held, payee int }

const dtmAmount = 30

var (
	dtmUnpaid  = dtmBalances{payer: 100}
	dtmHeld    = dtmBalances{payer: 100 - dtmAmount, held: dtmAmount}
	dtmDebited = dtmBalances{payer: 100 - dtmAmount}
	dtmPaid    = dtmBalances{payer: 100 - dtmAmount, payee: dtmAmount}
)

// dtmEffects has each endpoint's change per unit of the amount. Only the barrier makes them idempotent.
var dtmEffects = map[string]dtmBalances{
	"debitTry": {payer: -1, held: 1}, "debitConfirm": {held: -1}, "debitCancel": {payer: 1, held: -1},
	"creditTry": {}, "creditConfirm": {payee: 1}, "creditCancel": {},
	"send": {payer: -1}, "deliver": {payee: 1},
	"withdraw": {payer: -1}, "refund": {payer: 1}, "xaCommit": {held: -1, payee: 1}, "xaRollback": {payer: 1, held: -1},
}

// dtmTransfers are unfinished when east dies. West must call each endpoint in calls.
var dtmTransfers = []struct {
	name          string
	before, after dtmBalances
	status, calls string
}{
	{"tcc-decided", dtmHeld, dtmPaid, dtmcli.StatusSucceed, "debitConfirm creditConfirm"},
	{"tcc-undecided", dtmHeld, dtmUnpaid, dtmcli.StatusFailed, "debitCancel creditCancel"},
	{"msg-committed", dtmDebited, dtmPaid, dtmcli.StatusSucceed, "check deliver"},
	{"msg-uncommitted", dtmUnpaid, dtmUnpaid, dtmcli.StatusFailed, "check"},
	{"msg-response-lost", dtmPaid, dtmPaid, dtmcli.StatusSucceed, "deliver"},
	{"saga-half-done", dtmDebited, dtmPaid, dtmcli.StatusSucceed, "deliver"},
	{"saga-refused", dtmDebited, dtmUnpaid, dtmcli.StatusFailed, "refuse refund"},
	{"xa-decided", dtmHeld, dtmPaid, dtmcli.StatusSucceed, "xaCommit"},
	{"xa-undecided", dtmHeld, dtmUnpaid, dtmcli.StatusFailed, "xaRollback"},
}

// dtmApp is a client and a participant on DTM's unchanged SDK, over one protocol.
type dtmApp struct {
	survivor
	protocol    string
	db          *sql.DB
	participant *dtmwiretest.Participant
	// answersEast is false until the failover, so that east can finish nothing.
	answersEast atomic.Bool
	// resume lets the undecided TCC's client submit at west, and lateSubmit receives its result.
	resume     chan struct{}
	lateSubmit chan error
}

func (s survivor) openDTMApps() (apps []*dtmApp) {
	logger.InitLog2("error", "/dev/null", 0, "") // The SDK prints a line per call.
	db := s.openDTMDatabase("CREATE TABLE balances (gid TEXT PRIMARY KEY, payer INTEGER, held INTEGER, payee INTEGER)")
	for _, protocol := range []string{dtmimp.ProtocolHTTP, dtmimp.ProtocolGRPC} {
		a := &dtmApp{survivor: s, protocol: protocol, db: db, participant: dtmwiretest.NewParticipant(s.t), resume: make(chan struct{}), lateSubmit: make(chan error, 1)}
		a.participant.AlwaysDo("*", "*", a.answer)
		for _, transfer := range dtmTransfers {
			_, err := db.Exec("INSERT INTO balances VALUES (?, ?, 0, 0)", a.gid(transfer.name), dtmUnpaid.payer)
			a.must(err)
		}
		apps = append(apps, a)
	}
	return apps
}

func (a *dtmApp) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatalf("over %s: %v", a.protocol, err)
	}
}

func (a *dtmApp) gid(name string) string { return a.eastGid(a.protocol + "-" + name) }

func (a *dtmApp) isGRPC() bool { return a.protocol == dtmimp.ProtocolGRPC }

func (a *dtmApp) server(region string) string {
	if a.isGRPC() {
		return a.coord[region].addr.GRPC
	}
	return "http://" + a.coord[region].addr.HTTP + "/api/dtmsvr"
}

func (a *dtmApp) endpoint(name string) string {
	if a.isGRPC() {
		return a.participant.GRPC(name)
	}
	return a.participant.HTTP(name)
}

// caller returns the region that has made a call, or "client".
func (a *dtmApp) caller(c dtmwiretest.Call) string {
	if c.Op == dtmimp.OpTry {
		return "client"
	}
	epoch, err := strconv.ParseUint(c.Header.Get(invoke.HeaderEpoch), 10, 64)
	if err != nil {
		a.t.Errorf("the epoch of %s for %s: %v", c.Name, c.Gid, err)
		return ""
	}
	return a.names[slot.Epoch(epoch).Region()-1]
}

func (a *dtmApp) answer(c dtmwiretest.Call) dtmwiretest.Answer {
	if c.Name == "lockstep/probe" { // DTM's SDK has no such route.
		return dtmwiretest.Answer{Status: http.StatusNotFound}
	}
	isCutOff := a.caller(c) == "east" && !a.answersEast.Load() && c.Name != "withdraw"
	if isCutOff && c.Gid != a.gid("msg-response-lost") {
		return dtmwiretest.Broken
	}
	switch err := a.apply(c); {
	case errors.Is(err, dtmcli.ErrFailure):
		return dtmwiretest.Failure
	case err != nil:
		a.t.Errorf("%s for %s: %v", c.Name, c.Gid, err)
	case !isCutOff:
		return dtmwiretest.Success
	}
	return dtmwiretest.Broken
}

func (a *dtmApp) apply(c dtmwiretest.Call) (err error) {
	var barrier *dtmcli.BranchBarrier
	if a.isGRPC() {
		barrier, err = dtmgrpc.BarrierFromGrpc(c.Ctx)
	} else {
		barrier, err = dtmcli.BarrierFromQuery(c.Query)
	}
	if err != nil {
		return err
	}
	switch c.Name {
	case "check":
		return barrier.QueryPrepared(a.db)
	case "refuse":
		return dtmcli.ErrFailure
	case "xaCommit", "xaRollback": // Phase two has no payload.
		return a.post(barrier, c.Name, dtmAmount)
	}
	var amount wrapperspb.Int64Value
	if a.isGRPC() {
		err = proto.Unmarshal(c.Body, &amount)
	} else {
		err = json.Unmarshal(c.Body, &amount)
	}
	if err != nil {
		return err
	}
	return a.post(barrier, c.Name, int(amount.GetValue()))
}

func (a *dtmApp) post(barrier *dtmcli.BranchBarrier, endpoint string, amount int) error {
	return barrier.CallWithDB(a.db, func(tx *sql.Tx) error {
		e := dtmEffects[endpoint]
		_, err := tx.Exec("UPDATE balances SET payer = payer + ?, held = held + ?, payee = payee + ? WHERE gid = ?", e.payer*amount, e.held*amount, e.payee*amount, barrier.Gid)
		return err
	})
}

func (a *dtmApp) balances(name string) (b dtmBalances) {
	a.must(a.db.QueryRow("SELECT payer, held, payee FROM balances WHERE gid = ?", a.gid(name)).Scan(&b.payer, &b.held, &b.payee))
	return b
}

// tcc tries a debit and a credit, and submits when beforeSubmit returns.
func (a *dtmApp) tcc(region, name string, beforeSubmit func(*dtmimp.TransBase)) error {
	const timeout = 3600 // Seconds. Only the failover can abort the transaction.
	amount := wrapperspb.Int64(dtmAmount)
	tryBoth := func(base *dtmimp.TransBase, call func(try, confirm, cancel string) error) error {
		for _, side := range []string{"debit", "credit"} {
			if err := call(a.endpoint(side+"Try"), a.endpoint(side+"Confirm"), a.endpoint(side+"Cancel")); err != nil {
				return err
			}
		}
		beforeSubmit(base)
		return nil
	}
	if a.isGRPC() {
		return dtmgrpc.GrpcError2DtmError(dtmgrpc.TccGlobalTransaction2(a.server(region), a.gid(name), func(tcc *dtmgrpc.TccGrpc) { tcc.TimeoutToFail = timeout }, func(tcc *dtmgrpc.TccGrpc) error {
			return tryBoth(&tcc.TransBase, func(try, confirm, cancel string) error {
				return tcc.CallBranch(amount, try, confirm, cancel, &emptypb.Empty{})
			})
		}))
	}
	return dtmcli.TccGlobalTransaction2(a.server(region), a.gid(name), func(tcc *dtmcli.Tcc) { tcc.TimeoutToFail = timeout }, func(tcc *dtmcli.Tcc) (*resty.Response, error) {
		return nil, tryBoth(&tcc.TransBase, func(try, confirm, cancel string) error {
			_, err := tcc.CallBranch(amount, try, confirm, cancel)
			return err
		})
	})
}

// prepareMessage prepares a credit at east.
func (a *dtmApp) prepareMessage(name string, checkAfterSeconds int64) (submit func() error) {
	if a.isGRPC() {
		m := dtmgrpc.NewMsgGrpc(a.server("east"), a.gid(name)).Add(a.endpoint("deliver"), wrapperspb.Int64(dtmAmount))
		m.TimeoutToFail = checkAfterSeconds
		a.must(m.Prepare(a.endpoint("check")))
		return m.Submit
	}
	m := dtmcli.NewMsg(a.server("east"), a.gid(name)).Add(a.endpoint("deliver"), wrapperspb.Int64(dtmAmount))
	m.TimeoutToFail = checkAfterSeconds
	a.must(m.Prepare(a.endpoint("check")))
	return m.Submit
}

// debitSender is the local transaction of the SDK's DoAndSubmitDB.
func (a *dtmApp) debitSender(name string) {
	barrier, err := dtmcli.BarrierFrom("msg", a.gid(name), dtmimp.MsgDoBranch0, dtmimp.MsgDoOp)
	a.must(err)
	a.must(a.post(barrier, "send", dtmAmount))
}

// beginTransfers leaves dtmTransfers unfinished at east.
func (a *dtmApp) beginTransfers() {
	a.must(a.tcc("east", "tcc-decided", func(*dtmimp.TransBase) {}))
	tried, west := make(chan struct{}), a.server("west")
	go func() {
		a.lateSubmit <- a.tcc("east", "tcc-undecided", func(tcc *dtmimp.TransBase) {
			close(tried)
			select {
			case <-a.resume:
			case <-a.t.Context().Done():
			}
			tcc.Dtm = west // A load balancer would do this.
		})
	}()
	select {
	case <-tried:
	case err := <-a.lateSubmit:
		a.t.Fatalf("the tries over %s: %v", a.protocol, err)
	}
	a.prepareMessage("msg-uncommitted", 5)
	a.prepareMessage("msg-committed", 5)
	a.debitSender("msg-committed")
	submit := a.prepareMessage("msg-response-lost", 3600)
	a.debitSender("msg-response-lost")
	a.must(submit())
	a.submitSaga("saga-half-done", "deliver")
	a.submitSaga("saga-refused", "refuse")
	a.beginXA("xa-decided", "xaCommit")
	a.beginXA("xa-undecided", "xaRollback")
	for _, transfer := range dtmTransfers {
		eventually(a.t, time.Minute, fmt.Sprintf("%s has %+v", a.gid(transfer.name), transfer.before), func() bool { return a.balances(transfer.name) == transfer.before })
	}
}

// checkFailover requires that west finishes the transfers without their clients.
func (a *dtmApp) checkFailover() {
	a.checkTransfers("west")
	close(a.resume)
	for what, err := range map[string]error{
		"submit": <-a.lateSubmit,
		"repeat": a.tcc("west", "tcc-undecided", func(*dtmimp.TransBase) { a.t.Errorf("the cancelled TCC began again over %s", a.protocol) }),
	} {
		if err == nil || !strings.Contains(err.Error(), dtmcli.ResultFailure) {
			a.t.Errorf("a %s of the cancelled TCC over %s: %v, want FAILURE", what, a.protocol, err)
		}
	}
	// A client that could begin again might commit only its later branches.
	body := fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","timeout_to_fail":3600}`, a.gid("tcc-undecided"))
	if status, text := a.ask(a.coord["west"].addr.HTTP+"/api/dtmsvr/prepare", body); !strings.Contains(text, dtmcli.ResultFailure) {
		a.t.Errorf("prepare %s: %d %s, want FAILURE", body, status, text)
	}
	a.answersEast.Store(true)
}

// checkTransfers waits until a region reports each outcome, and then checks the money and the calls.
func (a *dtmApp) checkTransfers(region string) {
	for _, transfer := range dtmTransfers {
		gid := a.gid(transfer.name)
		eventually(a.t, time.Minute, fmt.Sprintf("%s reports %s as %s", region, gid, transfer.status), func() bool {
			status, text := a.ask(a.coord[region].addr.HTTP+"/api/dtmsvr/query?gid="+url.QueryEscape(gid), "")
			var reply struct{ Transaction struct{ Status string } }
			a.must(json.Unmarshal([]byte(text), &reply))
			return status == http.StatusOK && reply.Transaction.Status == transfer.status
		})
		if got := a.balances(transfer.name); got != transfer.after {
			a.t.Errorf("%s has %+v, want %+v", gid, got, transfer.after)
		}
		byWest := map[string]bool{}
		for _, c := range a.participant.Calls(gid, "*", "*") {
			caller := a.caller(c)
			byWest[c.Name] = byWest[c.Name] || caller == "west"
			if isFirstStep := caller == "east" && c.Name == "withdraw"; caller != "client" && !isFirstStep && !strings.Contains(transfer.calls, c.Name) {
				a.t.Errorf("%s has called %s for %s, want only %s", caller, c.Name, gid, transfer.calls)
			}
		}
		for name := range strings.FieldsSeq(transfer.calls) {
			if !byWest[name] {
				a.t.Errorf("west has not called %s for %s", name, gid)
			}
		}
	}
}
