package schedules

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file interrupts each step of the payment service's handover once.

// The faults. A partition loses a request. A kill ends the service after it has done the work, and before it answers.
const (
	partition = "partition"
	kill      = "kill"
)

// handoverSteps are the requests of a handover whose replica differs, in their order.
var handoverSteps = []string{"cursors", "read", "write", "buckets", "terms", "export", "import",
	"release", "released", "last cursors", "last read", "last write", "adopt"}

// interruptions are those of the running handover.
type interruptions struct {
	mu     sync.Mutex
	fault  string
	done   map[string]bool
	failed error
}

// next returns the step of a request and its fault, or no fault if the step has had one.
func (in *interruptions) next(req *http.Request) (step, fault string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if step = req.URL.Query().Get("do"); step == "" {
		step = path.Base(req.URL.Path)
	} else if in.done["release"] && slices.Contains(handoverSteps, "last "+step) {
		step = "last " + step
	}
	if in.fault == "" || in.done[step] || !slices.Contains(handoverSteps, step) {
		return step, ""
	}
	in.done[step] = true
	return step, in.fault
}

// begin sets the fault for the next handover, and returns the failed restarts so far.
func (in *interruptions) begin(fault string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.fault = fault
	in.done = map[string]bool{}
	return in.failed
}

// shopEndpoint returns the URL under which coordinators reach a region's payment service.
func (p *player) shopEndpoint(ctx context.Context, region int) string {
	if !p.has(interruptedHandover) {
		return p.shopURL(region)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.shops[region].Addr})
	proxy.ErrorLog = log.New(io.Discard, "", 0) // The caller gets 502 while the service is down.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		step, fault := p.steps.next(req)
		if fault == "" {
			proxy.ServeHTTP(w, req)
			return
		}
		p.count(fault + " at " + step)
		if fault == kill {
			proxy.ServeHTTP(httptest.NewRecorder(), req)
			p.steps.mu.Lock()
			defer p.steps.mu.Unlock()
			p.shops[region].Kill()
			p.steps.failed = errors.Join(p.steps.failed, p.shops[region].Start(ctx))
		}
		panic(http.ErrAbortHandler)
	}))
	p.closers = append(p.closers, func() error { server.Close(); return nil })
	return server.URL
}

// interruptHandovers hands over with partitions, and back with kills.
func (p *player) interruptHandovers(ctx context.Context) error {
	owner := p.d.Regions[east].Accounts[0]
	for from, fault := range []string{east: partition, west: kill} {
		to, gid := west-from, "{"+owner+"}late-"+fault
		if err := errors.Join(p.drained(ctx), p.alterReplica(ctx, to, owner), p.lateCall(ctx, from, gid, owner, barrier.OpCancel, http.StatusOK)); err != nil {
			return err
		}
		if err := errors.Join(p.steps.begin(fault), p.moveSlots(ctx, from, to), p.steps.begin("")); err != nil {
			return err
		}
		if err := p.retry(ctx, func() error { return p.lateCall(ctx, to, gid, owner, barrier.OpTry, http.StatusConflict) }); err != nil {
			return err
		}
	}
	return nil
}

// alterReplica damages a buyer's record in a region, and makes its slot's digest differ.
func (p *player) alterReplica(ctx context.Context, region int, owner string) error {
	db, _, err := sqldb.Open(ctx, "sqlite:"+filepath.Join(p.Dir, "payments-"+p.d.Regions[region].Name, "merchant.db"))
	if err != nil {
		return err
	}
	_, recordErr := db.ExecContext(ctx, "UPDATE lockstep_account SET checksum = 1 WHERE id = ?", "buyer:{"+owner+"}")
	_, digestErr := db.ExecContext(ctx, "UPDATE lockstep_slot SET settled = 1 WHERE slot = ?", slot.Of(owner))
	return errors.Join(recordErr, digestErr, db.Close())
}

// lateCall sends a coordinator's cancel, or a client's own try, of a buyer's debit.
func (p *player) lateCall(ctx context.Context, region int, gid, owner, op string, want int) error {
	header := http.Header{}
	if op == barrier.OpCancel {
		var homes []barrier.Home
		if err := p.call(ctx, p.shopURL(region)+"/lockstep/state", nil, nil, &homes); err != nil {
			return err
		}
		header.Set(barrier.HeaderSlot, strconv.Itoa(slot.Of(owner)))
		header.Set(barrier.HeaderEpoch, fmt.Sprint(homes[slot.Of(owner)].Epoch))
	}
	query := url.Values{"gid": {gid}, "trans_type": {"tcc"}, "branch_id": {"1"}, "op": {op}}
	status, answer, err := p.roundTrip(ctx, p.shopURL(region)+"/buyer/pay/"+op+"?"+query.Encode(), header, map[string]any{"account": "buyer:{" + owner + "}", "amount": 1})
	if err == nil && status != want {
		err = fmt.Errorf("the %s of %s got %d instead of %d: %s", op, gid, status, want, answer)
	}
	return err
}
