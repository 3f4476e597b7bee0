package dev

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// shopRun is the shop example in two regions.
type shopRun struct{ walletRun }

// send repeats a request in both regions until it has an outcome, which is "" for a commit.
func (r shopRun) send(key, branch, payload string) (refusal string) {
	body := fmt.Appendf(nil, `{"gid":%q,"branches":[{"id":"1","payload":%s,"try_url":"%[3]s/try","confirm_url":"%[3]s/confirm","cancel_url":"%[3]s/cancel"}]}`,
		key, payload, "lockstep://shop/"+branch)
	var answer string
	for attempt, deadline := 0, time.Now().Add(2*time.Minute); time.Now().Before(deadline) && r.t.Context().Err() == nil; attempt++ {
		var status int
		status, answer = r.Send(r.t.Context(), http.MethodPost, r.dev.endpoint(devRegions[attempt%2], "http")+"/lockstep.v1.Coordinator/Execute", body)
		switch {
		case status == http.StatusOK && strings.Contains(answer, `"PHASE_COMMIT`):
			return ""
		case status == http.StatusOK && strings.Contains(answer, `"PHASE_ABORT`), status == http.StatusBadRequest:
			return answer
		}
		time.Sleep(200 * time.Millisecond)
	}
	r.t.Errorf("%s has no outcome: %s", key, answer)
	return answer
}

func (r shopRun) commits(key, branch, payload string) {
	r.t.Helper()
	if refusal := r.send(key, branch, payload); refusal != "" {
		r.t.Fatalf("%s: %s", key, refusal)
	}
}

func (r shopRun) awaitInBoth(query, want string) {
	r.t.Helper()
	for _, region := range devRegions {
		r.await(fmt.Sprintf("%s is %s in %s", query, want, region), func() string {
			if got := r.runSQL(region, query); got != want {
				return "it is " + got
			}
			return ""
		})
	}
}

// order places orders with changing plans until stop is called, which returns how many have committed.
func (r shopRun) order(prefix string) (stop func() int) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var done sync.WaitGroup
	commits := 0
	done.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			id := fmt.Sprint(prefix, n)
			if r.send(id, "checkout", fmt.Sprintf(`{"id":%q,"buyer":"bob","total":3,"items":[{"sku":"pen","qty":1},{"sku":"ink","qty":2}],"hold_for":"72h"}`, id)) == "" {
				commits++
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	stop = func() int { cancel(); done.Wait(); return commits }
	r.t.Cleanup(func() { stop() })
	return stop
}

func TestTheShopLosesEachRegionsDisks(t *testing.T) {
	t.Parallel()
	r := shopRun{startTopology(t, "../../../participants/sidecar/shop/topology.yaml", "shop")}
	for _, id := range []string{"ann", "bob", "max"} {
		r.commits("sign-up-"+id, "sign-up", fmt.Sprintf(`{"id":%q,"email":"%[1]s@example.com","name":"Name of %[1]s"}`, id))
	}
	r.commits("ann", "deposit", `{"wallet":"ann","amount":30}`)
	r.commits("bob", "deposit", `{"wallet":"bob","amount":100000}`)
	r.commits("pen", "add-article", `{"sku":"pen","qty":100000}`)
	r.commits("ink", "add-article", `{"sku":"ink","qty":100000}`)
	r.commits("o", "checkout", `{"id":"o","buyer":"ann","total":30,"items":[{"sku":"pen","qty":1},{"sku":"ink","qty":2}],"hold_for":"72h"}`)
	r.commits("o", "checkout", `{"buyer":"ann", "id":"o","total":30,"items":[{"sku":"pen","qty":1},{"sku":"ink","qty":2}],"hold_for":"72h"}`)
	r.commits("capture", "capture", `{"order":"o","merchant":"max","amount":20}`)
	r.commits("void", "void", `{"order_id":"o","wallet":"ann","remaining":10}`)
	r.commits("expiring", "checkout", `{"id":"e","buyer":"ann","total":10,"items":[{"sku":"pen","qty":1},{"sku":"ink","qty":2}],"hold_for":"1s"}`)
	r.awaitInBoth("SELECT count(*) || ' ' || sum(remaining) || ' ' || (SELECT balance FROM wallets WHERE id = 'ann') FROM holds", "2 0 10")
	r.commits("withdraw", "withdraw", `{"wallet":"ann","amount":10}`)
	r.commits("erase", "erase", `{"id":"ann","orders":["o","e"]}`)

	orders, lost := 0, devRegions[:]
	if testing.Short() {
		lost = lost[:1]
	}
	for _, region := range lost {
		r.awaitStatus("survives a region: yes")
		stop := r.order(region)
		for _, request := range []Request{{Region: region, EraseDisks: true}, {Region: region, Return: true}} {
			_, err := Ask(t.Context(), r.dir, request)
			noError(t, err)
			if !request.Return {
				r.awaitStatus("region " + region + " is out")
			}
		}
		orders += stop()
	}
	if orders == 0 {
		t.Error("no order has committed during the failovers")
	}
	r.awaitInBoth(`SELECT concat_ws(' ', (SELECT group_concat(id ORDER BY id) FROM customers), (SELECT count(*) FROM orders), (SELECT sum(qty) FROM items),
		(SELECT 200000 - sum(on_hand) FROM stock), (SELECT sum(remaining) FROM holds), (SELECT sum(balance) FROM wallets))`,
		fmt.Sprint("bob,max ", orders+2, 3*orders+6, 3*orders+6, 3*orders, 100020-3*orders))
	const times = "SELECT group_concat(id || placed_at || coalesce(expires_at, '') ORDER BY id) FROM orders LEFT JOIN holds ON id = order_id"
	r.awaitInBoth(times, r.runSQL("east", times))
	r.awaitInBoth("SELECT (SELECT count(*) FROM lockstep_account WHERE record LIKE '%Name of ann%') + (SELECT count(*) FROM lockstep_entry WHERE payload LIKE '%Name of ann%')", "0")
	if refusal := r.send("again", "sign-up", `{"id":"ann","email":"new@example.com","name":"N"}`); !strings.Contains(refusal, "account_closed") {
		t.Errorf("the erased id was used again: %s", refusal)
	}
	r.commits("successor", "sign-up", `{"id":"eve","email":"ann@example.com","name":"Eve"}`)
	r.await("drift verify passes", func() string {
		if out, err := r.operate("drift", "verify"); err != nil {
			return fmt.Sprint(out, err)
		}
		return ""
	})
}
