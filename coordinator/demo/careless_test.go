package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

var (
	carelessSeed      = flag.Uint64("careless.seed", 1, "seed of the careless client's transactions")
	carelessTransfers = flag.Int("careless.transfers", 150, "transfers before the failover, after it, and after the failback")
)

const carelessTopology = `participants:
  - name: credits
    command: [%q, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
    ready: /lockstep/probe
    account_field: user
  - name: points
    application: [python3, "%[2]s/points.py", "{app_port}"]
    command: [lockstep-participants, sidecar, "--config=%[2]s/points.yaml", --create-tables, "--app={app}", "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"%[3]s]
    ready: /readyz
    account_field: member
`

// carelessRun sends scripts to a deployment, and remembers what it was told.
type carelessRun struct {
	t             *testing.T
	dev           *dev
	lockstep, dir string
	addresses     map[string]string
	http          *http.Client
	// regions are those that the client may use. phase is odd while a region is being lost or returned.
	regions atomic.Pointer[[]string]
	phase   atomic.Int64

	mu      sync.Mutex
	scripts []*script
	// acknowledged has the gids whose commit was answered with success.
	acknowledged map[string]bool
	// stored has the branches that the coordinator has accepted, by gid.
	stored map[string][]scriptedBranch
	// correct counts the transfers without a mistake that had to commit.
	correct int
}

// startCarelessRun starts both services in two regions, and opens their accounts.
func startCarelessRun(t *testing.T, survives bool) *carelessRun {
	lockstep, _, _ := programs(t)
	dir, example, topology := filepath.Join(t.TempDir(), "dev"), filepath.Join(t.TempDir(), "credits"), filepath.Join(t.TempDir(), "topology.yaml")
	if out, err := build.ForTest("-o", example, "../../participants/replicated/example").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	python, err := filepath.Abs("../../participants/sidecar/python")
	noError(t, err)
	sidecarFlags := ""
	if survives { // The sidecar's readiness then depends on its coordinator.
		sidecarFlags = `, "--coordinator={coordinator}", "--participant={participant}"`
	}
	noError(t, os.WriteFile(topology, fmt.Appendf(nil, carelessTopology, example, python, sidecarFlags), 0o600))
	d := new(dev)
	addresses, stop := startDev(t, d, DevConfig{Lockstep: lockstep, Dir: dir, Topology: topology, Survive: survives})
	r := &carelessRun{t: t, dev: d, lockstep: lockstep, dir: dir, addresses: addresses, http: &http.Client{Timeout: 20 * time.Second},
		acknowledged: map[string]bool{}, stored: map[string][]scriptedBranch{}}
	t.Cleanup(func() {
		if t.Failed() {
			r.logFindings(r.operate("drift", "plan"))
			r.logSuspects()
		}
		stop()
	})
	r.regions.Store(&devRegions)
	for _, service := range carelessServices {
		for _, account := range carelessAccounts {
			r.await("an account is opened", func() string {
				if status, answer := r.send(http.MethodPost, r.serviceURL("east", service)+"/accounts", fmt.Appendf(nil, service.opening, account, carelessOpening)); status/100 != 2 {
					return fmt.Sprint(status, " ", answer)
				}
				return ""
			})
		}
	}
	r.await("the accounts are in both regions", func() string { return r.differences(nil) })

	return r
}

func (r *carelessRun) operate(args ...string) (string, error) {
	return output(context.WithoutCancel(r.t.Context()), r.lockstep, append(args, "--context", filepath.Join(r.dir, "regions.yaml"))...)
}

func (r *carelessRun) loseEast() {
	r.regions.Store(&[]string{"west"})
	out, err := AskDev(r.t.Context(), r.dir, DevRequest{Region: "east", AtRisk: "allow"})
	r.t.Log(out)
	noError(r.t, err)
}

func (r *carelessRun) returnEast() {
	out, err := AskDev(r.t.Context(), r.dir, DevRequest{Region: "east", Return: true})
	r.t.Log(out)
	noError(r.t, err)
	r.regions.Store(&devRegions)
}

// awaitOutcomes waits until every transaction has ended, and is wholly posted or not at all.
func (r *carelessRun) awaitOutcomes() (commits int) {
	r.t.Helper()
	var changes map[string]int64
	r.await("every transaction has ended", func() (problem string) {
		changes, commits, problem = r.outcomes()
		return problem
	})
	r.awaitLevel(changes)
	return commits
}

// awaitLevel waits until both regions have exactly these changes, and Lockstep itself finds nothing wrong.
func (r *carelessRun) awaitLevel(changes map[string]int64) {
	r.t.Helper()
	r.await("the accounts have what was committed, and no holds", func() string { return r.differences(changes) })
	// Some aborted scripts name unregistered hosts, which no scan can compare. The balances above prove that those changed nothing.
	for _, command := range []string{"drift verify --registered-only", "region status --check"} {
		r.await(command, func() string {
			if out, err := r.operate(strings.Fields(command)...); err != nil {
				return fmt.Sprint(out, err)
			}
			return ""
		})
	}
}

func TestACarelessClientLeavesNothingHalfPosted(t *testing.T) {
	r := startCarelessRun(t, false)
	r.transfer(0, nil)
	r.transfer(1, r.loseEast)
	r.transfer(2, r.returnEast)

	commits := r.awaitOutcomes()
	if r.correct == 0 || commits <= r.correct || commits == len(r.scripts) {
		t.Error("the run has not covered correct transfers, harmless mistakes and harmful ones")
	}
	t.Logf("seed %d: %d transfers, %d committed, %d correct ones outside a failover", *carelessSeed, len(r.scripts), commits, r.correct)
}

// logFindings shows the drift findings with the scripts that they name.
func (r *carelessRun) logFindings(plan string, err error) {
	r.t.Log(plan, err)
	for _, s := range r.scripts {
		if regexp.MustCompile(regexp.QuoteMeta(s.gid) + `\D`).MatchString(plan) {
			r.t.Log(s)
		}
	}
}

// logSuspects shows both regions' records of the scripts that a fault has interrupted, and of the transactions that are rebuilt or in doubt.
func (r *carelessRun) logSuspects() {
	for _, s := range r.scripts {
		var views []string
		for _, region := range devRegions {
			out, err := r.operate("tx", "show", s.gid, "--region", region)
			views = append(views, fmt.Sprintf("in %s: %s %v", region, out, err))
		}
		if text := strings.Join(views, "\n"); s.wasInterrupted || strings.Contains(text, "in-doubt") || strings.Contains(text, txn.RebuiltLabel) {
			r.t.Logf("%v\n%s\n%s", s, strings.Join(s.answers, "\n"), text)
		}
	}
}

// transfer runs one round of scripts. The fault starts after a third of them, while some are in flight.
func (r *carelessRun) transfer(round uint64, fault func()) {
	const clients = 12
	var all sync.WaitGroup
	defer all.Wait()
	running := make(chan struct{}, clients)
	for i := range *carelessTransfers {
		rnd := rand.New(rand.NewPCG(*carelessSeed, round<<32|uint64(i)))
		s := correctScript(rnd, fmt.Sprintf("t%d-%d", round, i))
		for _, region := range devRegions {
			s.aliases = append(s.aliases, strings.Replace(r.serviceURL(region, s.service), "127.0.0.1", "localhost", 1))
		}
		for range rnd.IntN(4) {
			s.makeMistake(rnd)
		}
		if fault != nil && i == *carelessTransfers/3 {
			r.phase.Add(1)
			fault()
			r.phase.Add(1)
		}
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			r.run(rnd, s)
		})
	}
}

// run ignores every answer, as a careless client does. A client without mistakes repeats a call whose outcome is unknown.
func (r *carelessRun) run(rnd *rand.Rand, s *script) {
	phase, region, isCorrect := r.phase.Load(), pick(rnd, *r.regions.Load()), len(s.mistakes) == 0
	for _, call := range s.calls {
		status, answer := r.call(region, s, call)
		for deadline := time.Now().Add(20 * time.Second); isCorrect && (status == 0 || status >= 412) && r.phase.Load() == phase && time.Now().Before(deadline); {
			time.Sleep(50 * time.Millisecond)
			status, answer = r.call(region, s, call)
		}
		r.noteAnswer(s, call, status, answer)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scripts = append(r.scripts, s)
	s.wasInterrupted = phase%2 == 1 || r.phase.Load() != phase
	if isCorrect && !s.wasInterrupted {
		if r.correct++; !r.acknowledged[s.gid] {
			r.t.Errorf("a correct transfer has not committed: %v\n%s", s, strings.Join(s.answers, "\n"))
		}
	}
}

func (r *carelessRun) noteAnswer(s *script, call scriptedCall, status int, answer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.answers = append(s.answers, fmt.Sprintf("%s: %d %.300s", call.Verb, status, answer))
	if status == http.StatusOK && (call.Verb == "commit" || call.Verb == "execute" && strings.Contains(answer, "PHASE_COMMIT")) {
		r.acknowledged[call.Gid], s.isAcknowledged = true, true
	}
	// A commit follows the answers to its registrations. Only an Execute can commit without an answer.
	mayBeStored := call.Verb == "execute" && status/100 != 4 || call.Verb == "begin" && status == http.StatusOK
	if mayBeStored && len(r.stored[call.Gid]) == 0 || call.Verb == "register" && status == http.StatusOK {
		for _, b := range call.Branches {
			if !slices.ContainsFunc(r.stored[call.Gid], func(other scriptedBranch) bool { return other.ID == b.ID }) {
				r.stored[call.Gid] = append(r.stored[call.Gid], b)
			}
		}
	}
}

func (r *carelessRun) call(region string, s *script, c scriptedCall) (status int, answer string) {
	timeoutSeconds := 2
	if len(s.mistakes) == 0 {
		timeoutSeconds = 30
	}
	native := func(method string, body map[string]any) (int, string) {
		body["gid"] = c.Gid
		return r.send(http.MethodPost, "http://"+r.addresses[region+" http"]+"/lockstep.v1.Coordinator/"+method, r.encode(body))
	}
	dtm := func(method string, body map[string]any) (int, string) {
		body["gid"], body["trans_type"] = c.Gid, "tcc"
		return r.send(http.MethodPost, "http://"+r.addresses[region+" http"]+"/api/dtmsvr/"+method, r.encode(body))
	}
	var branches []map[string]any
	for _, b := range c.Branches {
		branch := map[string]any{"id": b.ID, "confirm_url": b.Confirm, "cancel_url": b.Cancel, "payload": b.Payload, "account": b.Account}
		if c.Verb == "execute" {
			branch["try_url"], branch["no_try"] = b.Try, b.Try == ""
		}
		branches = append(branches, branch)
	}
	switch isDTM := s.style == styleDTM; {
	case c.Verb == "execute", c.Verb == "begin" && !isDTM:
		return native(strings.ToUpper(c.Verb[:1])+c.Verb[1:], map[string]any{"branches": branches, "options": map[string]any{"timeout_ms": 1000 * timeoutSeconds}})
	case c.Verb == "begin":
		return dtm("prepare", map[string]any{"timeout_to_fail": timeoutSeconds})
	case c.Verb == "commit" && isDTM:
		return dtm("submit", map[string]any{})
	case c.Verb == "commit":
		return native("Commit", map[string]any{})
	case c.Verb == "abort":
		return native("Abort", map[string]any{})
	case len(c.Branches) == 0:
		return 0, "the branch was forgotten"
	case c.Verb == "register" && isDTM:
		b := c.Branches[0]
		return dtm("registerBranch", map[string]any{"branch_id": b.ID, "confirm": b.Confirm, "cancel": b.Cancel, "data": string(r.encode(b.Payload))})
	case c.Verb == "register":
		return native("Register", map[string]any{"branch": branches[0]})
	}
	b := c.Branches[0]
	query := url.Values{"gid": {c.Gid}, "branch_id": {b.ID}, "op": {c.Verb}, "trans_type": {"tcc"}}
	for _, home := range *r.regions.Load() { // The client does not know the account's home, and only that accepts a try.
		if status, answer = r.send(http.MethodPost, r.serviceURL(home, s.service)+"/"+b.Name+"/"+c.Verb+"?"+query.Encode(), r.encode(b.Payload)); status == http.StatusOK {
			break
		}
	}
	return status, answer
}

func (r *carelessRun) serviceURL(region string, service ledgerService) string {
	return "http://" + r.addresses[region+" service "+service.name]
}

func (r *carelessRun) encode(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		r.t.Error(err)
	}
	return text
}

// send returns the status 0 if there is no answer.
func (r *carelessRun) send(method, address string, body []byte) (status int, answer string) {
	request, err := http.NewRequestWithContext(r.t.Context(), method, address, bytes.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	request.Header.Set("Content-Type", "application/json")
	if bytes.Contains(body, []byte(`"timeout_ms":2000`)) { // An Execute that is in doubt would wait until the region returns.
		ctx, cancel := context.WithTimeout(request.Context(), 3*time.Second)
		defer cancel()
		request = request.WithContext(ctx)
	}
	response, err := r.http.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	text, err := io.ReadAll(response.Body)
	if closeErr := response.Body.Close(); err != nil || closeErr != nil {
		return 0, fmt.Sprint(err, closeErr)
	}
	return response.StatusCode, string(text)
}

// await waits until problem returns "".
func (r *carelessRun) await(what string, problem func() string) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(500 * time.Millisecond) {
		if last := problem(); last == "" {
			return
		} else if time.Now().After(deadline) {
			r.t.Fatalf("seed %d: waited in vain until %s:\n%s", *carelessSeed, what, last)
		}
	}
}

// outcomes adds up the committed transactions by service and account. It names those that are open, unbalanced or lost.
func (r *carelessRun) outcomes() (changes map[string]int64, commits int, problems string) {
	changes = map[string]int64{}
	for _, s := range r.scripts {
		for _, gid := range []string{s.gid, s.gid + "x"} {
			status, answer := r.send(http.MethodGet, "http://"+r.addresses["west http"]+"/api/dtmsvr/query?gid="+url.QueryEscape(gid), nil)
			var stored struct {
				Transaction struct{ Status string }
				Branches    []struct {
					URL, Op string
					Payload []byte `json:"bin_data"`
				}
			}
			err := json.Unmarshal([]byte(answer), &stored)
			switch phase := stored.Transaction.Status; {
			case err == nil && status == http.StatusOK && (phase == "" || phase == "failed") && !r.acknowledged[gid]:
				continue
			case err != nil || phase != "succeed":
				problems += fmt.Sprintf("%v\n  acknowledged %v: %d %s %v\n", s, r.acknowledged[gid], status, answer, err)
				continue
			}
			commits++
			var confirmed []scriptedBranch
			for _, b := range stored.Branches {
				if b.Op == "confirm" {
					confirmed = append(confirmed, scriptedBranch{Confirm: b.URL})
					noError(r.t, json.Unmarshal(b.Payload, &confirmed[len(confirmed)-1].Payload))
				}
			}
			// A record that a failover has rebuilt from tries has no payloads, and lacks the failed region's branches.
			if slices.ContainsFunc(confirmed, func(b scriptedBranch) bool { return strings.HasSuffix(b.Confirm, txn.SettlePath) }) {
				confirmed = r.stored[gid]
			}
			var sum int64
			for _, b := range confirmed {
				service := s.service
				if i := slices.IndexFunc(carelessServices, func(l ledgerService) bool { return strings.HasPrefix(b.Confirm, "lockstep://"+l.name+"/") }); i >= 0 {
					service = carelessServices[i] // A repeat may have gone to the other one.
				}
				amount := service.change(b)
				sum += amount
				changes[fmt.Sprint(service.name, " ", b.Payload[service.accountField])] += amount
			}
			if sum != 0 {
				problems += fmt.Sprintf("%v\n  is committed, and does not balance: %s\n", s, answer)
			}
		}
	}
	return changes, commits, problems
}

// differences compares the accounts of both regions with their openings and some changes.
func (r *carelessRun) differences(changes map[string]int64) (found string) {
	for _, service := range carelessServices {
		for _, region := range devRegions {
			var have struct{ Balances map[string]int64 }
			if _, answer := r.send(http.MethodGet, r.serviceURL(region, service)+"/balances", nil); json.Unmarshal([]byte(answer), &have) != nil {
				return answer
			}
			for _, account := range carelessAccounts {
				if want := carelessOpening + changes[service.name+" "+account]; have.Balances[account] != want || have.Balances[account+":held"] != 0 {
					found += fmt.Sprintf("%s of %s in %s: %d and %d held, want %d\n", service.name, account, region, have.Balances[account], have.Balances[account+":held"], want)
				}
			}
			if _, holds := r.send(http.MethodGet, r.serviceURL(region, service)+"/lockstep/holds?before=9999999999999", nil); strings.Contains(holds, "gid") {
				found += fmt.Sprintf("%s in %s holds %s\n", service.name, region, holds)
			}
		}
	}
	return found
}

func TestACarelessClientSurvivesARegionWithoutAnOperator(t *testing.T) {
	r := startCarelessRun(t, true)
	r.transfer(1, r.loseEast)
	if _, doubts := r.send(http.MethodGet, "http://"+r.addresses["west admin"]+"/v1/transactions?status=in-doubt", nil); !strings.Contains(doubts, "transactions") || strings.Contains(doubts, "gid") {
		t.Errorf("in doubt: %s", doubts)
	}
	for _, store := range []string{"broker", "coordinator/data", "*.db*"} {
		files, err := filepath.Glob(filepath.Join(r.dir, "east", store))
		if noError(t, err); len(files) == 0 {
			t.Fatalf("east has no %s", store)
		}
		for _, file := range files {
			noError(t, os.RemoveAll(file))
		}
	}
	r.transfer(2, r.returnEast)
	if commits := r.awaitOutcomes(); r.correct == 0 || commits <= r.correct {
		t.Errorf("only %d transfers have committed, and %d had to", commits, r.correct)
	}
}
