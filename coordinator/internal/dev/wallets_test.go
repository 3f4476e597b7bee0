package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

const walletFile = `version: "1"
table: wallets
id: id
account_field: wallet
columns:
  balance: {min: 0}
  active: {type: boolean, editable: true}
  tier: {type: text, editable: true}
branches:
  send: {payload: [amount], require: {active: "true"}, try: {balance: -payload.amount}}
  receive: {payload: [amount], confirm: {balance: payload.amount}}
`

const walletTopology = `
  - name: %s
    command: [lockstep-participants, sidecar, "--config={topology_dir}/wallets.yaml", --create-tables, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}",
      "--coordinator={coordinator}", "--participant={participant}"]
    ready: /readyz
    account_field: wallet
`

// walletRun is a sidecar in two regions, and a client with the default options.
type walletRun struct {
	*carelessRun
	// entry is the region that gets the requests. tag, if set, replaces the payer as the gids' hash tag.
	entry, tag string
	// participant gets the requests.
	participant string
}

func (r walletRun) in(region string) walletRun {
	r.entry = region
	return r
}

func (r walletRun) with(participant string) walletRun {
	r.participant = participant
	return r
}

// startWallets opens the accounts at the participant wallets.
func startWallets(t *testing.T, balances map[string]int, others ...string) walletRun {
	r := startSidecars(t, walletFile, append([]string{"wallets"}, others...)...)
	for id, balance := range balances {
		r.open(id, balance)
	}
	return r
}

// startSidecars gives each participant its own database.
func startSidecars(t *testing.T, file string, participants ...string) walletRun {
	topology := "participants:"
	for _, name := range participants {
		topology += fmt.Sprintf(walletTopology, name)
	}
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, "wallets.yaml"), []byte(file), 0o600))
	noError(t, os.WriteFile(filepath.Join(dir, "topology.yaml"), []byte(topology), 0o600))
	return startTopology(t, filepath.Join(dir, "topology.yaml"), "wallets")
}

func startTopology(t *testing.T, topology, participant string) walletRun {
	d := new(dev)
	config := Config{Lockstep: program(t), Dir: filepath.Join(t.TempDir(), "dev"), Topology: topology, Survive: true}
	_, stop := startDev(t, d, config)
	t.Cleanup(func() {
		defer stop()
		for _, region := range d.launcher.Regions {
			if log, err := os.ReadFile(region.Coordinators[0].Log()); t.Failed() {
				t.Logf("the coordinator of %s: %v\n%s", region.Name, err, abridged(string(log)))
			}
		}
	})
	return walletRun{entry: "east", participant: participant, carelessRun: &carelessRun{t: t, dev: d, lockstep: config.Lockstep, dir: config.Dir, Client: newCarelessClient(d)}}
}

// abridged returns the beginnings of a log's last lines, with each message at most three times.
func abridged(log string) string {
	var lines []string
	counts := map[string]int{}
	for line := range strings.Lines(log) {
		_, rest, _ := strings.Cut(line, ` msg="`)
		message, _, _ := strings.Cut(rest, `"`)
		if counts[message]++; counts[message] <= 3 {
			lines = append(lines, fmt.Sprintf("%.500s", strings.TrimSpace(line)))
		}
	}
	return strings.Join(lines[max(0, len(lines)-80):], "\n")
}

func (r walletRun) open(id string, balance int) {
	r.t.Helper()
	r.await("a wallet is opened", func() string {
		if status, answer := r.sidecar(http.MethodPost, "", fmt.Sprintf(`{"id":%q,"row":{"balance":%d,"active":true}}`, id, balance)); status/100 != 2 {
			return answer
		}
		return ""
	})
}

func (r walletRun) sidecar(method, path, body string) (int, string) {
	return r.Send(r.t.Context(), method, r.dev.endpoint(r.entry, "service "+r.participant)+"/accounts"+path, []byte(body))
}

// pay returns the coordinator's answer. The transaction belongs to the payer's region.
func (r walletRun) pay(key, from, to string, amount int, messages ...string) (isCommitted bool, answer string) {
	return r.payIn(r.entry, key, from, to, amount, messages...)
}

func (r walletRun) payIn(region, key, from, to string, amount int, messages ...string) (isCommitted bool, answer string) {
	branch := func(name, wallet string) string {
		return fmt.Sprintf(`{"id":%[1]q,"payload":{"wallet":%[2]q,"amount":%[3]d},"try_url":"%[4]s/try","confirm_url":"%[4]s/confirm","cancel_url":"%[4]s/cancel"}`,
			name, wallet, amount, "lockstep://"+r.participant+"/"+name)
	}
	body := fmt.Appendf(nil, `{"gid":"{%s}%s","branches":[%s,%s],"messages":[%s]}`, cmp.Or(r.tag, from), key, branch("send", from), branch("receive", to), strings.Join(messages, ","))
	status, answer := r.Send(r.t.Context(), http.MethodPost, r.dev.endpoint(region, "http")+"/lockstep.v1.Coordinator/Execute", body)
	return status == http.StatusOK && strings.Contains(answer, `"PHASE_COMMIT`), answer
}

func (r walletRun) mustPay(key, from, to string, amount int, messages ...string) {
	if isCommitted, answer := r.pay(key, from, to, amount, messages...); !isCommitted {
		r.t.Errorf("payment %s from %s: %s", key, from, answer)
	}
}

func (r walletRun) wantBalance(id string, want int) {
	_, answer := r.sidecar(http.MethodGet, "/"+id, "")
	var account struct{ Row struct{ Balance *int } }
	if err := json.Unmarshal([]byte(answer), &account); err != nil || account.Row.Balance == nil || *account.Row.Balance != want {
		r.t.Errorf("%s is %s, want a balance of %d: %v", id, answer, want, err)
	}
}

func TestACommitIsSeenAtOnceUnderTraffic(t *testing.T) {
	t.Parallel()
	r := startWallets(t, map[string]int{"ann": 100, "eve": 0, "bob": 1e6, "dan": 1e6, "joe": 1e6, "kim": 1e6})
	ctx, stop := context.WithCancel(t.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer stop()
	for from, to := range map[string]string{"bob": "dan", "dan": "joe", "joe": "kim", "kim": "bob"} {
		traffic.Go(func() {
			for i := 0; delay.Wait(ctx, 100*time.Millisecond); i++ {
				r.mustPay(fmt.Sprint("traffic", i), from, to, 1)
			}
		})
	}

	for i := range 20 {
		r.mustPay(fmt.Sprint("give", i), "ann", "eve", 5)
		r.mustPay(fmt.Sprint("return", i), "eve", "ann", 5)
		r.wantBalance("ann", 100)
	}
	if isCommitted, answer := r.pay("overdraft", "ann", "eve", 101); isCommitted || !strings.Contains(answer, "below_min") {
		t.Errorf("an overdraft: %s", answer)
	}

	for i := range 15 {
		var edit sync.WaitGroup
		edit.Go(func() {
			if status, answer := r.sidecar(http.MethodPatch, "/ann", fmt.Sprintf(`{"row":{"tier":"%d"}}`, i)); status/100 != 2 {
				t.Errorf("edit %d: %d %s", i, status, answer)
			}
		})
		time.Sleep(time.Duration(i) * time.Millisecond) // The payment meets the edit at different steps.
		r.mustPay(fmt.Sprint("edited", i), "ann", "eve", 1)
		edit.Wait()
	}
	r.wantBalance("eve", 15)
}

// awaitTables waits until both regions' own tables have these balances.
func (r walletRun) awaitTables(want map[string]int) {
	for _, region := range devRegions {
		r.await("the table of "+region, func() string {
			_, answer := r.Send(r.t.Context(), http.MethodGet, r.dev.endpoint(region, "service "+r.participant)+"/balances", nil)
			var table struct{ Balances map[string]int }
			if err := json.Unmarshal([]byte(answer), &table); err != nil || !maps.Equal(table.Balances, want) {
				return fmt.Sprint(answer, err)
			}
			return ""
		})
	}
}

func TestAnUndeliveredMessageDelaysNoReplicaAndNoRejoin(t *testing.T) {
	t.Parallel()
	var isUp, isDelivered atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !isUp.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		isDelivered.Store(true)
		w.WriteHeader(http.StatusAccepted)
	}))
	t.Cleanup(receiver.Close)
	r := startWallets(t, map[string]int{"ann": 100, "eve": 0})
	r.mustPay("mailed", "ann", "eve", 30, fmt.Sprintf(`{"id":"mail","url":%q}`, receiver.URL))
	r.awaitTables(map[string]int{"ann": 70, "eve": 30})

	_, err := Ask(t.Context(), r.dir, Request{Region: "east", EraseDisks: true})
	noError(t, err)
	r.returnEast()
	r.await("the deployment is protected", func() string {
		if status, err := r.operate("region", "status"); !strings.Contains(status, "survives a region: yes") {
			return fmt.Sprint(status, err)
		}
		return ""
	})
	r.awaitTables(map[string]int{"ann": 70, "eve": 30})
	r.mustPay("back", "eve", "ann", 30)

	isUp.Store(true)
	r.await("the finish has changed no balance", func() string {
		if out, err := r.operate("drift", "verify", "--registered-only"); err != nil || !isDelivered.Load() {
			return fmt.Sprint(out, err, " delivered: ", isDelivered.Load())
		}
		return ""
	})
	r.awaitTables(map[string]int{"ann": 100, "eve": 0})
}
