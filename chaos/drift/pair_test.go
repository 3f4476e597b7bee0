package drift

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// replicas are a home, east, and its replica, west. They share a journal, as regions do once replication has caught up.
type replicas struct{ east, west *world }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) request(method, path, body string) string {
	w.t.Helper()
	req, err := http.NewRequestWithContext(w.t.Context(), method, w.url+"/lockstep/"+path, strings.NewReader(body))
	w.must(err)
	resp, err := http.DefaultClient.Do(req)
	w.must(err)
	raw, err := io.ReadAll(resp.Body)
	w.must(errors.Join(err, resp.Body.Close()))
	if resp.StatusCode != http.StatusOK {
		w.t.Fatalf("%s: %s %s", path, resp.Status, raw)
	}
	return string(raw)
}

// deliver relays account definitions as a coordinator does.
func (w *world) deliver(to *world) {
	w.t.Helper()
	answer := to.request("POST", "definitions", w.request("GET", "definitions?for=peer", ""))
	if !strings.Contains(answer, `"failed":{}`) {
		w.t.Fatal(answer)
	}
	w.request("POST", "delivered", `{"region":"peer","peers":["peer"],`+answer[1:])
}

func newReplicas(t *testing.T, kind string) replicas {
	a, _ := arbitertest.Start(t)
	p := replicas{openWorld(t, kind, a), openWorld(t, kind, a)}
	for _, w := range []*world{p.east, p.west} {
		homes := make([]barrier.Home, slot.Count)
		for n := range homes {
			p.east.rec.Owners[n].Status = slot.Active
			homes[n] = barrier.Home{Slot: n, Epoch: epoch, Here: w == p.east}
		}
		w.request("POST", "homes", text(homes))
	}
	p.east.pay()
	applied, err := p.east.Get(t.Context(), "", fmt.Sprintf("/v1/drift/finished?from=%d&to=%d", begin-1000, begin+1_000_000))
	var finished reconcile.FinishedAnswer
	p.east.must(errors.Join(err, json.Unmarshal(applied, &finished)))
	for _, tx := range finished.List {
		for i, b := range tx.Branches {
			var m money.Transfer
			if p.east.must(json.Unmarshal(b.Payload, &m)); tx.Commit {
				p.west.call([]string{"wallet/pay", "wallet/receive"}[i], "apply", tx.Gid, b.ID, m.Account, m.Minor)
			}
		}
	}
	p.east.rec.Regions = []string{"east", "west"}
	p.east.rec.Table = registry.NewTable([]registry.Participant{{Name: "wallets",
		Endpoints: map[string]string{"east": p.east.url, "west": p.west.url}, Can: &registry.Capabilities{Apply: true, Movable: true}}})
	return p
}

func (p replicas) exchange() {
	p.west.deliver(p.east)
	p.east.deliver(p.west)
}

// Start times of a scan that covers all payments, and of one that covers none.
const (
	allPayments = begin - 1000
	noPayments  = begin + 900_000
)

// repair scans and repairs until nothing changes. It returns the first and the last findings.
func (p replicas) repair(from int64) (first, left []reconcile.Finding) {
	w := p.east
	w.t.Helper()
	for round := range 5 {
		rep, err := w.rec.Detect(w.t.Context(), from, begin+1_000_000)
		if err != nil || len(rep.Skipped)+len(rep.Partial)+len(rep.Unread) > 0 {
			w.t.Fatalf("incomplete scan: %s, %v", text(rep), err)
		}
		left, err = reconcile.Save(w.t.Context(), w.arbiter, rep.Findings, w.now())
		if w.must(err); round == 0 {
			first = left
		}
		plan := reconcile.Plan(left)
		if len(plan) == 0 {
			break
		}
		for _, f := range plan {
			if err := w.rec.Apply(w.t.Context(), w.arbiter, &f, w.now()); err != nil {
				w.t.Log(err) // One repair may depend on another.
			}
		}
	}
	_, err := w.rec.Ended(w.t.Context(), w.arbiter, w.now())
	w.must(err)
	return first, left
}

func (p replicas) wantRepaired(from int64) {
	p.east.t.Helper()
	if first, left := p.repair(from); len(first) == 0 || len(left) > 0 {
		p.east.t.Fatalf("found %s\nleft %s", text(first), text(left))
	}
	p.east.sound()
	p.west.sound()
}

func (p replicas) wantAccount(id string, total int64, state ledger.State) {
	p.east.t.Helper()
	for _, w := range []*world{p.east, p.west} {
		if b, err := w.book.Balance(w.t.Context(), w.db, id); err != nil || b.Total() != total || b.State != state || b.Currency != "CNY" {
			w.t.Fatalf("want %d, %s; got %+v, %v", total, state, b, err)
		}
	}
}

func eachDatabase(t *testing.T, test func(*testing.T, replicas)) {
	t.Parallel()
	for kind := range databases {
		t.Run(kind, func(t *testing.T) { test(t, newReplicas(t, kind)) })
	}
}
