package dev

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

var (
	carelessSeed      = flag.Uint64("careless.seed", 1, "seed of the careless client's transactions")
	carelessTransfers = flag.Int("careless.transfers", 150, "transfers before the failover, after it, and after the failback")
)

const creditsTopology = `participants:
  - name: credits
    command: [%q, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
    ready: /lockstep/probe
    account_field: user
`

const pointsTopology = `  - name: points
    application: [python3, "%[1]s/points.py", "{app_port}"]
    command: [lockstep-participants, sidecar, "--config=%[1]s/points.yaml", --create-tables, "--app={app}", "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"%[2]s]
    ready: /readyz
    account_field: member
`

// carelessRun is a careless client with its deployment.
type carelessRun struct {
	t             *testing.T
	dev           *dev
	lockstep, dir string
	addresses     map[string]string
	*careless.Client
}

var carelessOpenings = map[string]string{"credits": `{"user":%q,"amount":%d}`, "points": `{"id":%q,"row":{"points":%d}}`}

func newCarelessClient(d *dev) *careless.Client {
	urls := func(name string) map[string]string {
		return map[string]string{"east": d.endpoint("east", name), "west": d.endpoint("west", name)}
	}
	return careless.New(careless.Config{
		Seed: *carelessSeed, Coordinators: urls("http"), MaxAmount: 1000,
		Accounts: []string{"ann", "bob", "eve", "dan", "joe", "kim"}, // Their homes are in both regions.
		Services: []careless.Service{
			{Name: "credits", Debit: "spend", Credit: "earn", AccountField: "user", AmountPath: []string{"amount"}, URLs: urls("service credits"), Balances: "/balances", Held: "held"},
			{Name: "points", Debit: "send", Credit: "award", AccountField: "member", AmountPath: []string{"points"}, URLs: urls("service points"), Balances: "/balances", Held: "held"},
		},
	})
}

// startCarelessRun starts both services in two regions, and opens their accounts.
func startCarelessRun(t *testing.T, survives bool) *carelessRun {
	python, err := filepath.Abs("../../../participants/sidecar/python")
	noError(t, err)
	sidecarFlags := ""
	if survives { // The sidecar's readiness then depends on its coordinator.
		sidecarFlags = `, "--coordinator={coordinator}", "--participant={participant}"`
	}
	return startWithCredits(t, survives, fmt.Sprintf(pointsTopology, python, sidecarFlags))
}

// startWithCredits starts the Go example, and the points service if that is not "".
func startWithCredits(t *testing.T, survives bool, points string) *carelessRun {
	lockstep := program(t)
	dir, example, topology := filepath.Join(t.TempDir(), "dev"), filepath.Join(t.TempDir(), "credits"), filepath.Join(t.TempDir(), "topology.yaml")
	if out, err := build.ForTest("-o", example, "../../../participants/replicated/example").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	noError(t, os.WriteFile(topology, []byte(fmt.Sprintf(creditsTopology, example)+points), 0o600))
	d := new(dev)
	addresses, stop := startDev(t, d, Config{Lockstep: lockstep, Dir: dir, Topology: topology, Survive: survives})
	r := &carelessRun{t: t, dev: d, lockstep: lockstep, dir: dir, addresses: addresses, Client: newCarelessClient(d)}
	if points == "" {
		r.Services = r.Services[:1]
	}
	t.Cleanup(func() {
		if t.Failed() {
			r.logFindings(r.operate("drift", "plan"))
			r.logSuspects()
		}
		stop()
	})
	for _, service := range r.Services {
		for _, account := range r.Accounts {
			r.await("an account is opened", func() string {
				if status, answer := r.Send(r.t.Context(), http.MethodPost, service.URLs["east"]+"/accounts", fmt.Appendf(nil, carelessOpenings[service.Name], account, careless.Opening)); status/100 != 2 {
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
	return local.Output(context.WithoutCancel(r.t.Context()), r.lockstep, append(args, "--context", filepath.Join(r.dir, "regions.yaml"))...)
}

func (r *carelessRun) loseEast() {
	r.Use("west")
	out, err := Ask(r.t.Context(), r.dir, Request{Region: "east", AtRisk: "allow"})
	r.t.Log(out)
	noError(r.t, err)
}

func (r *carelessRun) returnEast() {
	out, err := Ask(r.t.Context(), r.dir, Request{Region: "east", Return: true})
	r.t.Log(out)
	noError(r.t, err)
	r.Use(devRegions...)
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
	t.Parallel()
	r := startCarelessRun(t, false)
	r.transfer(0, nil)
	r.transfer(1, r.loseEast)
	r.transfer(2, r.returnEast)

	commits := r.awaitOutcomes()
	if r.Correct == 0 || commits <= r.Correct || commits == len(r.Scripts) {
		t.Error("the run has not covered correct transfers, harmless mistakes and harmful ones")
	}
	t.Logf("seed %d: %d transfers, %d committed, %d correct ones outside a failover", *carelessSeed, len(r.Scripts), commits, r.Correct)
}

// logFindings shows the drift findings with the scripts that they name.
func (r *carelessRun) logFindings(plan string, err error) {
	r.t.Log(plan, err)
	for _, s := range r.Scripts {
		if regexp.MustCompile(regexp.QuoteMeta(s.Gid) + `\D`).MatchString(plan) {
			r.t.Log(s)
		}
	}
}

// logSuspects shows both regions' records of the scripts that a fault has interrupted, and of the transactions that are rebuilt or in doubt.
func (r *carelessRun) logSuspects() {
	for _, s := range r.Scripts {
		var views []string
		for _, region := range devRegions {
			out, err := r.operate("tx", "show", s.Gid, "--region", region)
			views = append(views, fmt.Sprintf("in %s: %s %v", region, out, err))
		}
		if text := strings.Join(views, "\n"); s.WasInterrupted || strings.Contains(text, "in-doubt") || strings.Contains(text, txn.RebuiltLabel) {
			r.t.Logf("%v\n%s\n%s", s, strings.Join(s.Answers, "\n"), text)
		}
	}
}

// transfer runs one round of scripts.
func (r *carelessRun) transfer(round uint64, fault func()) {
	before := len(r.Failed)
	r.Transfer(r.t.Context(), round, *carelessTransfers, fault)
	for _, failure := range r.Failed[before:] {
		r.t.Error(failure)
	}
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

// outcomes also counts an unbalanced commit as a problem, because both services declare a conserved quantity.
func (r *carelessRun) outcomes() (changes map[string]int64, commits int, problems string) {
	o := r.Outcomes(r.t.Context())
	return o.Changes, o.Commits, strings.Join(append(o.Problems, o.Unbalanced...), "\n")
}

func (r *carelessRun) differences(changes map[string]int64) string {
	return strings.Join(r.Differences(r.t.Context(), changes), "\n")
}

func TestACarelessClientSurvivesARegionWithoutAnOperator(t *testing.T) {
	t.Parallel()
	r := startCarelessRun(t, true)
	r.transfer(1, r.loseEast)
	if _, doubts := r.Send(r.t.Context(), http.MethodGet, "http://"+r.addresses["west admin"]+"/v1/transactions?status=in-doubt", nil); !strings.Contains(doubts, "transactions") || strings.Contains(doubts, "gid") {
		t.Errorf("in doubt: %s", doubts)
	}
	_, err := Ask(t.Context(), r.dir, Request{Region: "east", Manual: true, EraseDisks: true})
	noError(t, err)
	r.transfer(2, r.returnEast)
	if commits := r.awaitOutcomes(); r.Correct == 0 || commits <= r.Correct {
		t.Errorf("only %d transfers have committed, and %d had to", commits, r.Correct)
	}
}

// This is the failover of make test, so it may use no program but Go.
func TestTwoRegionsFailOverWithoutAnOperator(t *testing.T) {
	r := startWithCredits(t, true, "")
	r.transfer(1, r.loseEast)
	r.transfer(2, r.returnEast)
	if commits := r.awaitOutcomes(); r.Correct == 0 || commits <= r.Correct {
		t.Errorf("only %d transfers have committed, and %d had to", commits, r.Correct)
	}
}
