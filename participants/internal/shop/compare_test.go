package shop

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/golden"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

var histories = flag.Uint64("histories", 8, "the number of seeded histories to compare")

// Both versions get the same requests and faults. They must make the same calls, give the same answers and leave the same rows.
func TestStepDecidesAsTheOldCodeDid(t *testing.T) {
	for seed := range *histories {
		var texts [2]string
		for i := range texts {
			synctest.Test(t, func(t *testing.T) { texts[i] = playHistory(t, seed, i == 0) })
		}
		if difference := golden.Difference(texts[1], texts[0]); difference != "" {
			t.Fatalf("seed %d: %s", seed, difference)
		}
	}
}

// unreliable fails some lookups and reads. Its faults depend on the call and the request, not on the order of calls.
type unreliable struct {
	*recorder
	salt uint64
	// faults is 0 for a request without any.
	faults int
}

func (u *unreliable) roll(about string) int {
	h := fnv.New64()
	_, _ = fmt.Fprint(h, u.salt, about)
	if n := rand.New(rand.NewPCG(h.Sum64(), 0)).IntN(12); n < u.faults {
		return n
	}
	return -1
}

func (u *unreliable) Get(ctx context.Context, gid string) (client.State, error) {
	state, err := u.recorder.Get(ctx, gid)
	switch u.roll("get" + gid) {
	case 0:
		return client.State{}, status.Error(codes.Unavailable, "down")
	case 1:
		doubt, err := status.New(codes.Unavailable, "in doubt").WithDetails(&errdetails.ErrorInfo{Reason: client.ReasonInDoubt})
		must(u.t, err)
		return client.State{}, doubt.Err()
	}
	return state, err
}

// lenient notes what the fake coordinator would fail on, such as a cancel of a branch that another region has posted.
type lenient struct {
	testing.TB
	notes *strings.Builder
}

func (l lenient) Fatal(args ...any) { fmt.Fprintln(l.notes, args...) }

func playHistory(t *testing.T, seed uint64, old bool) string {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	format := []uint32{0, stampFormat, compactFormat, joinedFormat}[seed%4]
	f, other := newFixture(t), newFixture(t)
	f.format, other.format = format, format
	f.document, other.document = nil, nil
	u := &unreliable{recorder: record(f)}
	f.service.coordinator = u
	f.t = lenient{t, &u.Builder}
	if seed%3 > 0 {
		f.send(pay, order("1", "ann", 300))
		other.send(pay, order("1", "ann", 300))
	}
	f.service.Screen = func(_ context.Context, _ payment.Request, id string, _ Uses) (string, error) {
		switch u.roll("screen" + id) {
		case 0:
			return "", context.DeadlineExceeded
		case 1:
			return "risk_denied", nil
		}
		return "", nil
	}
	settle, replay := f.service.settleOrder, f.service.replayLogged
	if old {
		s, mux := oldService{f.service}, http.NewServeMux()
		mux.Handle("/", f.handler)
		mux.Handle("/v1/", payment.NewHandler(s, s.log))
		mux.Handle("POST /accounts", post(f.service, s.open))
		mux.Handle("POST /accounts/deposits", post(f.service, s.deposit))
		mux.Handle("POST /accounts/status", post(f.service, s.setStatus))
		f.handler, settle, replay = mux, s.settleOrder, s.replayLogged
	}
	var large string
	if seed%10 == 9 {
		large = f.largeOrder()
	}
	request := func() (route, body string) {
		no := pick("1", "1", "1", "2", "3")
		if large != "" && random.IntN(3) == 0 {
			return "POST /v1/orders", `{"merchant":"shop","order_no":"large` + pick("1", "2", "3") + `","items":` + large + `}`
		}
		switch random.IntN(14) {
		case 0, 1, 2:
			return pay, order(no, pick("ann", "ann", "bob"), []int{300, 300, 900}[random.IntN(3)])
		case 3, 4, 5, 6:
			return refunds(no), refundBody(pick("a", "b", "v"), []int{100, 100, 250}[random.IntN(3)])
		case 7:
			return reverse, reversal(no, pick("v", "v", "w"))
		case 8:
			return "POST /v1/orders", reservation(no)
		case 9:
			return pay, payReserved(no)
		case 10:
			return pick(cancel(no), pay+"/"+payment.PaymentID("shop", no)+"/ask"), ""
		case 11:
			return "POST /accounts/status", `{"kind":"buyer","id":"bob","status":"` + pick("open", "frozen", "closed") + `"}`
		case 12:
			return "POST /accounts", `{"kind":"buyer","id":"` + pick("ann", "cy") + `","balance":5}`
		}
		return "POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"` + no + `","amount":` + pick("500", "500", "7") + `}`
	}
	for range 60 {
		u.salt, u.faults = random.Uint64(), []int{0, 0, 2, 4}[random.IntN(4)]
		f.inject = func(e event) fault {
			return []fault{noFault, timeOut, stall, loseAnswer, operatorAborts}[u.roll(e.Gid)+1]
		}
		down, condition := pick("ann", "shop", "book"), random.IntN(14)
		f.edit = func(v *client.AccountValue) {
			switch {
			case condition == 0 && strings.Contains(v.Account, down):
				v.Value, v.Error = nil, "connection refused"
			case condition == 1, condition == 2, condition == 3:
				v.FailedRegion, v.Blocked = "west", condition == 3
			case condition == 4:
				v.Epoch++
			}
		}
		route, body := request()
		switch random.IntN(12) {
		case 0, 1, 2: // Another region serves the request. Some or all of its branches arrive.
			before := len(other.commits)
			other.send(route, body, noWait, pick(key1, key2, noWait))
			for _, tx := range other.commits[before:] {
				if random.IntN(2) == 0 {
					tx.Branches = slices.DeleteFunc(slices.Clone(tx.Branches), func(client.Branch) bool { return random.IntN(2) == 0 })
				}
				fmt.Fprintln(u, "apply", tx.Gid, f.call(tx, branch.OpApply))
			}
		case 3:
			time.Sleep([]time.Duration{0, time.Hour}[random.IntN(2)])
			for _, no := range []string{"1", "2", "3"} {
				fmt.Fprintln(u, "follow up", no, settle(t.Context(), orderID("shop", no)))
			}
		case 4:
			tx := other.commits[len(other.commits)-1-random.IntN(3)]
			f.service.coordinator = f // The old code polls for a replay's postings, and the new one repeats its pass.
			f.inject = nil
			_, err := replay(t.Context(), replayRequest{Account: tx.Branches[0].Account, Gid: tx.Gid})
			f.service.coordinator = u
			fmt.Fprintln(u, "replay", tx.Gid, err)
			time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
		case 5: // The coordinator forgets what has ended.
			maps.DeleteFunc(f.states, func(_ string, s client.State) bool { return s.Committed() })
		default:
			u.do(route, body, "Prefer: wait=1", pick(key1, key2, "Idempotency-Key: "+digest(body), "Accept: */*", "Accept: */*"))
		}
	}
	states, err := json.Marshal(f.states)
	must(t, err)
	return u.String() + golden.Rows(t, f.service.db, Table) + string(states)
}
