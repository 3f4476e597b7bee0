package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
	"github.com/lockstep-tx/lockstep/chaos/sweep"
)

// exitError ends the program with a code of its own and says nothing more: the report has said it.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit %d", int(e)) }

type runCmd struct {
	Out       string         `help:"Directory for reports, histories and process logs." default:"chaos-out" type:"path"`
	Seed      uint64         `help:"Random seed of the load. Defaults to one derived from the clock."`
	Budget    *time.Duration `help:"Time limit. Scenarios that would exceed it are not started, which makes the run inconclusive. Defaults to 12m, or 40m with --profile production." placeholder:"DURATION"`
	Scenario  []string       `help:"Run only these scenarios. See the list command." placeholder:"ID"`
	Nightly   bool           `help:"Run the nightly set instead of the default set."`
	Without   []string       `help:"Exclude these scenarios, for hosts that cannot run them. --strict still applies to the rest." placeholder:"ID"`
	Bin       string         `help:"Directory of lockstep and lockstep-participants. Defaults to this program's directory." type:"path"`
	DB        string         `help:"PostgreSQL, MySQL or MariaDB server for wallets that would otherwise use SQLite." name:"db" placeholder:"postgres://…|mysql://…"`
	Journal   string         `help:"PostgreSQL server for shared journals and for wallets. Scenarios that need it are skipped without it." env:"LOCKSTEP_TEST_POSTGRES_URL" placeholder:"postgres://…"`
	MySQL     string         `help:"MySQL or MariaDB server for wallets. Scenarios that need it are skipped without it." name:"mysql" env:"LOCKSTEP_TEST_MYSQL_URL" placeholder:"mysql://…"`
	Devctl    string         `help:"Path of devctl, which starts private database servers. Scenarios that kill one or change its clock are skipped without it." env:"LOCKSTEP_TEST_DEVCTL" placeholder:"FILE"`
	Previous  string         `help:"Directory of the previous lockstep release. Mixed-version scenarios are skipped without it." env:"LOCKSTEP_TEST_PREVIOUS" type:"path" placeholder:"DIR"`
	Topology  string         `help:"YAML file that describes your own participant, which replaces the reference wallets. See docs/reference/topology-file.md." type:"existingfile" placeholder:"FILE"`
	Lanes     int            `help:"Number of concurrent clients." default:"24"`
	Quiet     time.Duration  `help:"How long to wait for open transactions to finish after the load. Scaled to this machine's speed." default:"30s"`
	Brief     bool           `help:"End each load soon after the fault heals. This finds violations, but does not exercise every checker."`
	Shared    bool           `help:"The machine runs other work too: report throughput, but require only that it is above zero before and after the fault."`
	NoFault   bool           `help:"Inject no fault. This tests the suite: every scenario must be inconclusive."`
	Env       []string       `help:"Extra environment variables for the tested programs." placeholder:"NAME=VALUE" hidden:""`
	Strict    bool           `help:"Make the run inconclusive if a scenario is skipped."`
	KeepGoing bool           `help:"Continue after a violation." default:"true" negatable:""`
	Verbose   bool           `help:"Print each injection and scan of the drift sweep."`
	sweepFlags
	profileFlags

	// survive is set by ci --survive region.
	survive bool
}

// lanesDefault is that of runCmd.Lanes.
const lanesDefault = 24

const scenarioEstimate = 75 * time.Second

// sweepEstimate is what the drift sweep takes.
const sweepEstimate = 3 * time.Minute

// Run runs the scenarios.
func (c *runCmd) Run(ctx context.Context, out io.Writer) error {
	ids, classes, sweeps, err := parted(c.Scenario)
	if err != nil {
		return err
	}
	if err := c.applyProfile(ids); err != nil {
		return usageError{err}
	}
	var own *proc.Participant
	if c.Topology != "" {
		if own, err = proc.Load(c.Topology); err != nil {
			return usageError{err}
		}
		for _, warning := range own.Warnings() {
			fmt.Fprintf(out, "WARNING: %s: %s\n", c.Topology, warning)
		}
	}
	if strings.HasPrefix(c.DB, "sqlite:") {
		return usageError{errors.New("--db names a server, as postgres://… or mysql://…; omit it to use SQLite files")}
	}
	_, unsupported := sweep.ClassesFor(own, classes)
	if sweeps && len(c.Scenario) > 0 && unsupported != nil {
		return usageError{fmt.Errorf("--topology: %w", unsupported)}
	}
	if sweeps && len(c.Scenario) > 0 && c.NoFault {
		return usageError{errors.New("--no-fault: this does not apply to the drift sweep; name only other scenarios, or run its control with --scenario E0")}
	}
	list, err := c.list(out, ids)
	if err != nil {
		return usageError{err}
	}
	if c.survive && sweeps {
		if err := warnOfNoSurvival(out, sweepID); err != nil {
			return err
		}
	}
	// With nothing named the sweep is part of the pull-request set, if it supports the participant.
	sweeps = sweeps && !slices.Contains(c.Without, sweepID) && unsupported == nil && !c.NoFault
	slow, err := prepareRun(&c.Bin, &c.Seed, c.Out)
	if err != nil {
		return err
	}
	run := &report.Run{Seed: c.Seed, Slow: slow, Bed: c.bed(ctx), Strict: c.Strict, Whole: c.Strict && c.Nightly && len(c.Scenario) == 0}
	fmt.Fprintf(out, "%s; seed %d, this machine is %.1f times slower than the reference\n", run.Bed, c.Seed, slow)
	if c.production() != nil {
		slow = max(1, slow) * scenario.ProductionSlowdown
	}
	end := time.Now().Add(c.budget())
	options := scenario.Options{Bin: c.Bin, Seed: c.Seed, Lanes: c.Lanes, Slow: slow, Disabled: c.NoFault, Quiet: c.Quiet, Brief: c.Brief, Shared: c.Shared, Env: c.Env,
		Journal: c.Journal, MySQL: c.MySQL, DB: c.DB, Devctl: c.Devctl, Previous: c.Previous, Participant: own, Production: c.production(), Say: func(f string, args ...any) { fmt.Fprintf(out, f+"\n", args...) }}
	if err := c.runScenarios(ctx, out, run, list, options, end); err != nil {
		return err
	}
	if sweeps && len(list) > 0 && time.Until(end) < sweepEstimate {
		run.Unrun, sweeps = append(run.Unrun, sweepID), false
	}
	if sweeps && (c.KeepGoing || run.Exit() != report.ExitViolation) {
		sctx, cancel := context.WithDeadline(ctx, end)
		err := c.sweep(sctx, out, run, own, classes, slow)
		if cancel(); err != nil { // what was run before it is reported all the same
			res := scenario.Result{ID: sweepID, Title: "the drift sweep", Seed: c.Seed, Harness: err.Error(), Verdict: check.Inconclusive}
			report.One(out, &res)
			run.Scenarios = append(run.Scenarios, res)
		}
	}
	if err := errors.Join(run.Write(c.Out), summarize(run, os.Getenv("GITHUB_STEP_SUMMARY"))); err != nil {
		return err
	}
	run.Recovery(out)
	if run.Exit() != report.ExitViolation { // Keep a violation near the end of the log.
		run.Sometimes(out)
	}
	return conclude(out, run)
}

// again is the command that draws the same once more, with what was given to this one.
func (c *runCmd) again(res *scenario.Result) string {
	command, also := "run", ""
	if c.survive {
		command, also = "ci", " --survive region"
	}
	if c.production() != nil {
		also += " --profile production"
	}
	if c.Topology != "" {
		also += " --topology " + c.Topology
	}
	if kind, _, ok := strings.Cut(c.DB, ":"); ok {
		also += " --db " + kind + "://…" // it may hold a password
	}
	if c.Lanes != lanesDefault && !c.survive {
		also += fmt.Sprintf(" --lanes %d", c.Lanes)
	}
	if also == "" {
		return ""
	}
	if c.Shared && !c.survive {
		also += " --shared"
	}
	return fmt.Sprintf("%s %s --scenario %s --seed %d%s --out chaos-again", os.Args[0], command, res.ID, res.Seed, also)
}

// summarize adds the run to the page that a CI system shows beside its job; "" for none.
func summarize(run *report.Run, path string) error {
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("GITHUB_STEP_SUMMARY: %w", err)
	}
	return errors.Join(run.Markdown(f), f.Close())
}

// list is what is to run.
func (c *runCmd) list(out io.Writer, ids []string) ([]scenario.Scenario, error) {
	without, classes, _, err := parted(c.Without)
	if err != nil {
		return nil, err
	}
	if len(classes) > 0 {
		return nil, fmt.Errorf("--without: %s is the whole drift sweep; its parts are named by --scenario alone", sweepID)
	}
	if len(c.Without) > 0 {
		if _, err := scenario.Find(without); err != nil {
			return nil, err
		}
	}
	var list []scenario.Scenario
	set, rest := scenario.PullRequest(c.Journal, c.MySQL)
	if c.Topology != "" || c.DB != "" { // all of them run where that says
		set, rest = scenario.All(), nil
	}
	if c.production() != nil {
		set = scenario.OnProduction()
	}
	switch {
	case len(ids) > 0 && c.production() != nil:
		list = slices.DeleteFunc(set, func(s scenario.Scenario) bool { return !slices.Contains(ids, s.ID) })
	case len(ids) > 0:
		if list, err = scenario.Find(ids); err != nil {
			return nil, err
		}
	case len(c.Scenario) > 0: // the sweep alone
	case c.Nightly:
		list = append(scenario.Nightly(), rest...)
	default:
		list = set
	}
	list = slices.DeleteFunc(list, func(s scenario.Scenario) bool { return slices.Contains(c.Without, s.ID) })
	if c.survive {
		return list, switchToSurvival(out, list)
	}
	return list, nil
}

// bed says what the run is on.
func (c *runCmd) bed(ctx context.Context) string {
	v, err := exec.CommandContext(ctx, filepath.Join(c.Bin, "lockstep"), "version").Output()
	if err != nil {
		v = []byte("of unknown version")
	}
	if c.production() != nil {
		return fmt.Sprintf("lockstep %s: the production profile, two regions: %s", strings.TrimSpace(string(v)), proc.ProductionTopology)
	}
	db := "SQLite"
	if kind, _, ok := strings.Cut(c.DB, ":"); ok {
		db = map[string]string{"mysql": "MySQL or MariaDB", "mariadb": "MariaDB"}[kind]
		db = cmp.Or(db, "PostgreSQL")
	}
	if c.Topology != "" {
		return fmt.Sprintf("lockstep %s: two regions of real processes, an arbiter, the participant of %s, and kfake instead of Apache Kafka", strings.TrimSpace(string(v)), c.Topology)
	}
	return fmt.Sprintf("lockstep %s: two regions of real processes, an arbiter, wallets on %s unless the scenario names another database, and kfake instead of Apache Kafka", strings.TrimSpace(string(v)), db)
}

type listCmd struct{}

// Run lists the scenarios and the checkers that each arms.
func (listCmd) Run(out io.Writer) error {
	for _, s := range scenario.All() {
		describe(out, "", &s)
	}
	for _, s := range scenario.Nightly() {
		describe(out, "nightly; ", &s)
	}
	unattended, pairs := scenario.Unattended(), scenario.UnattendedPairs()
	describe(out, "ci --survive region; ", &unattended)
	slow := scenario.SlowRegion()
	describe(out, "ci --survive region; ", &slow)
	careless, surviving := scenario.Careless(), scenario.CarelessSurviving()
	describe(out, "ci; ", &careless)
	describe(out, "ci --survive region; ", &surviving)
	describe(out, "only when named; ", &pairs)
	fmt.Fprintf(out, "%-14s the drift sweep, which injects each class of drift and measures recall: %s\n", sweepID, strings.Join(sweep.IDs(), " "))
	fmt.Fprintf(out, "--profile production: %s %s\n", strings.Join(productionIDs(), " "), sweepID)
	_, err := fmt.Fprintf(out, "checkers: %s\n", strings.Join(append(check.IDs(), check.RetriesID, check.RegionsID, check.InvariantsID, check.RequestsID), " "))
	return err
}

// describe prints one scenario.
func describe(out io.Writer, set string, s *scenario.Scenario) {
	needs := ""
	switch {
	case s.Previous:
		needs = "; needs LOCKSTEP_TEST_POSTGRES_URL and --previous"
	case s.Own != scenario.OnSQLite:
		needs = "; needs LOCKSTEP_TEST_DEVCTL"
	case s.Wallets == scenario.OnMariaDB:
		needs = "; needs LOCKSTEP_TEST_MYSQL_URL"
	case s.Pair || s.Wallets == scenario.OnPostgreSQL:
		needs = "; needs LOCKSTEP_TEST_POSTGRES_URL"
	}
	if f, ok := s.Fault.(interface{ Needs() error }); ok && f.Needs() != nil {
		needs += "; this machine cannot run it, see lockstep-chaos doctor"
	}
	name := "no fault"
	if s.Fault != nil {
		name = s.Fault.Name()
	}
	fmt.Fprintf(out, "%-14s %s (%s%s; requires checkers %s%s)\n", s.ID, s.Title, set, name, strings.Join(s.Arms, " "), needs)
}

type checkCmd struct {
	Dir string `arg:"" help:"Output directory (--out) of a run." type:"existingdir"`
}

// Run runs all checkers on what was stored. The verdicts on the faults and the load stay as they were.
func (c *checkCmd) Run(out io.Writer) error {
	run, err := report.Load(c.Dir)
	if err != nil {
		return usageError{err}
	}
	for i := range run.Scenarios {
		s := &run.Scenarios[i]
		if len(s.Checks) == 0 || slices.Contains(sweep.IDs(), s.ID) {
			continue // what the sweep has measured is not judged again
		}
		e, err := check.Load(filepath.Join(c.Dir, s.ID))
		if errors.Is(err, os.ErrNotExist) {
			fmt.Fprintf(out, "%s: there is no evidence of it: its verdict stays as it was\n", s.ID)
			continue
		}
		if err != nil {
			return err
		}
		var required []string
		var seen []check.Result
		for _, r := range s.Checks {
			switch {
			case r.Seen():
				seen = append(seen, r)
			case r.Required:
				required = append(required, r.ID)
			}
		}
		again := check.All
		if e.Part {
			again = func(e *check.Evidence, _ []string) []check.Result { return check.AtAnyTime(e) }
		}
		s.Recheck(append(again(e, required), seen...))
		report.One(out, s)
	}
	if run.Exit() != report.ExitViolation { // Keep a violation near the end of the log.
		run.Sometimes(out)
	}
	return conclude(out, run)
}

type doctorCmd struct {
	Bin    string `help:"Directory of lockstep and lockstep-participants. Defaults to this program's directory." type:"path"`
	Strict bool   `help:"Exit with 3 if a scenario would be skipped."`
}

// Run says what the suite finds here.
func (c *doctorCmd) Run(ctx context.Context, out io.Writer) error {
	if err := defaultBin(&c.Bin); err != nil {
		return err
	}
	var bad error
	line := func(what string, err error, without string) {
		if err == nil {
			fmt.Fprintf(out, "ok       %s\n", what)
			return
		}
		fmt.Fprintf(out, "missing  %s (%v): %s\n", what, err, without)
	}
	for _, program := range []string{"lockstep", "lockstep-participants"} {
		_, err := os.Stat(filepath.Join(c.Bin, program))
		bad = errors.Join(bad, err)
		line(program, err, "nothing runs; make build")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		l.Close()
	}
	line("loopback", err, "nothing runs")
	dir, err := os.MkdirTemp("", "lockstep-chaos-")
	bad = errors.Join(bad, err)
	line("temporary directory", err, "nothing runs")
	if err == nil {
		slow, err := scenario.Calibrate(dir)
		line(fmt.Sprintf("synced writes and arithmetic: %.1f times slower than the reference", slow), err, "nothing runs")
		bad = errors.Join(bad, err, os.RemoveAll(dir))
	}
	unset := false
	for _, server := range []struct{ name, variable, without string }{
		{"PostgreSQL", "LOCKSTEP_TEST_POSTGRES_URL", "scenarios of regions with two coordinators (list says which) and those that end in -postgresql are skipped; bin/devctl run -- …"},
		{"MariaDB", "LOCKSTEP_TEST_MYSQL_URL", "those that end in -mariadb are skipped; bin/devctl run -- …"},
		{"database servers of the suite's own", "LOCKSTEP_TEST_DEVCTL", "P6, P7, C2 and C4 are skipped; bin/devctl run -- …"},
	} {
		err := c.serves(ctx, server.variable)
		unset = unset || err != nil
		line(server.name, err, server.without)
	}
	lacking := false
	for _, k := range fault.Capabilities() {
		err, without := k.Probe(), k.Absent
		if k.Scenarios != "" {
			without = k.Scenarios + " " + without
		}
		line(k.Name, err, without)
		lacking = lacking || err != nil && k.Scenarios != ""
	}
	if c.Strict && (lacking || unset) && bad == nil {
		return exitError(report.ExitInconclusive)
	}
	return bad
}

// serves says whether what a variable names can be used: a database server makes a database as each scenario wants it.
func (c *doctorCmd) serves(ctx context.Context, variable string) error {
	address := os.Getenv(variable)
	if address == "" {
		return errors.New(variable + " is not set")
	}
	if variable == "LOCKSTEP_TEST_DEVCTL" {
		_, err := exec.LookPath(address)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, drop, err := scenario.Database(ctx, address, "doctor", nil)
	if err == nil {
		err = drop()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", variable, err)
	}
	return nil
}

// prepareRun fills in an omitted --bin and --seed, creates --out, and returns how much slower this machine is than the reference.
func prepareRun(bin *string, seed *uint64, out string) (slow float64, _ error) {
	if err := defaultBin(bin); err != nil {
		return 0, err
	}
	*seed = cmp.Or(*seed, uint64(time.Now().UnixNano()%1_000_000))
	if err := os.MkdirAll(out, 0o755); err != nil {
		return 0, err
	}
	return scenario.Calibrate(out)
}

// defaultBin sets an omitted --bin to this program's directory.
func defaultBin(bin *string) error {
	if *bin != "" {
		return nil
	}
	self, err := os.Executable()
	*bin = filepath.Dir(self)
	return err
}

// conclude prints a run's summary and returns its exit code.
func conclude(out io.Writer, run *report.Run) error {
	fmt.Fprintln(out, run.Summary())
	if code := run.Exit(); code != report.ExitHeld {
		return exitError(code)
	}
	return nil
}
