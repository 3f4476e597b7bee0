//go:build servers

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
)

// editedCopy copies a directory of testdata, with each text of a pair replaced by the next. It returns the topology file.
func editedCopy(t *testing.T, name string, pairs ...string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("testdata", name, "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	dir, isEdited := t.TempDir(), false
	for _, file := range files {
		text := readText(t, file)
		edited := strings.NewReplacer(pairs...).Replace(text)
		isEdited = isEdited || edited != text
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if len(pairs) > 0 && !isEdited {
		t.Fatalf("%s has none of %q", name, pairs)
	}
	return filepath.Join(dir, "topology.yaml")
}

// expectCI runs the command ci, checks its exit code and its output, and returns its output directory.
func expectCI(t *testing.T, topology string, wantCode int, wantOutput string, args ...string) string {
	t.Helper()
	var out strings.Builder
	dir := t.TempDir()
	code := run(t.Context(), append([]string{"ci", "--bin", programs(t, ""), "--topology", topology, "--out", dir}, args...), &out, &out)
	t.Log(&out)
	if code != wantCode || !regexp.MustCompile(wantOutput).MatchString(out.String()) {
		t.Errorf("exit %d, want %d with %q", code, wantCode, wantOutput)
	}
	return dir
}

const (
	usageExit      = 2
	settlesTheSame = "confirm: {free: payload.captured}"
	settlesMore    = "confirm: {free: payload.captured + 1}"
	bothPassed     = `checkers passed: .*I1, .*I7, .*I16, I17, I18`
)

func TestCIFindsACaptureThatCreatesMoney(t *testing.T) {
	t.Parallel()
	dir := expectCI(t, editedCopy(t, "authorizations", settlesTheSame, settlesMore), report.ExitViolation,
		`request capture, branch settle \(.* committed with .*"captured".*invariant "statements match balances" of cards returns id=app`)
	var out strings.Builder
	if code := run(t.Context(), []string{"check", dir}, &out, &out); code != report.ExitViolation || !strings.Contains(out.String(), `invariant "money is conserved" of cards returns total=32000001 in west`) {
		t.Errorf("the stored evidence gives exit %d: %s", code, &out)
	}
}

func TestCIFindsAStatementWithTheWrongSign(t *testing.T) {
	t.Parallel()
	expectCI(t, editedCopy(t, "authorizations", "amount: -payload.captured", "amount: payload.captured"), report.ExitViolation,
		`likely cause: .*\n +request capture, branch capture \(.*invariant "statements match balances"`)
}

func TestCIJudgesAnApplicationsRequests(t *testing.T) {
	const extra = `  branches: [{name: authorize, try: /authorize/try, confirm: /authorize/confirm, cancel: /authorize/cancel, payload: '{"card":"{account}","amount":{amount}}'}]`
	for name, tc := range map[string]struct {
		edits []string
		code  int
		want  string
	}{
		"correct":                      {nil, report.ExitHeld, bothPassed},
		"authorize as an extra branch": {[]string{"  requests:", extra + "\n  requests:"}, report.ExitViolation, `likely cause: .*extra branch \(authorize\) moves funds, and must be listed under requests`},
		"wrong only under the load": {[]string{"amount: -payload.amount}}", "amount: payload.amount}}"}, report.ExitViolation,
			`the suite's transfer, branch pay.*invariant "statements match balances" of cards returns id=acct`},
		"misspelled table":  {[]string{"FROM statement", "FROM statment"}, usageExit, `invariant "statements match balances" of cards cannot run in east: .*statment`},
		"never held":        {[]string{"count(*) * 1000000", "0"}, usageExit, `invariant "money is conserved" .* before any transaction`},
		"misspelled branch": {[]string{"{name: settle,", "{name: setle,"}, usageExit, `request capture.*setle`},
		"always refused":    {[]string{"{min: 1, max: 50}", "{min: 2000000, max: 3000000}"}, usageExit, `request authorize never committed in 30 attempts.*branch authorize`},
	} {
		t.Run(name, func(t *testing.T) {
			expectCI(t, editedCopy(t, "authorizations", tc.edits...), tc.code, tc.want, "--scenario", "M1")
		})
	}
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(variable, func(t *testing.T) {
			server := os.Getenv(variable)
			if server == "" {
				t.Fatalf("%s is not set: run the tests with make test-full, which starts the servers", variable)
			}
			expectCI(t, editedCopy(t, "authorizations"), report.ExitHeld, bothPassed, "--scenario", "N14", "--db", server)
			expectCI(t, editedCopy(t, "authorizations", settlesTheSame, settlesMore), report.ExitViolation, "request capture, branch settle", "--db", server)
		})
	}
	t.Run("two participants without a balance, replayed", func(t *testing.T) {
		dir := expectCI(t, editedCopy(t, "orders"), report.ExitHeld, bothPassed, "--scenario", "P5")
		var out strings.Builder
		if code := run(t.Context(), []string{"replay", filepath.Join(dir, "P5"), "--bin", programs(t, "")}, &out, &out); code != report.ExitHeld {
			t.Errorf("the replay gives exit %d: %s", code, &out)
		}
		if calls := readText(t, filepath.Join(dir, "P5", "replay", "run-1", "calls.jsonl")); strings.Count(calls, `"branch":"stock_take.2","op":"confirm"`) < 10 {
			t.Error("the replay has not repeated the orders")
		}
	})
}

func TestCIFailsOverAPartitionedAndASlowRegion(t *testing.T) {
	const failedOver = `\n  fault: .*west has taken all slots without a command\n  healed: .*has rejoined without a command`
	expectCI(t, editedCopy(t, "authorizations"), report.ExitHeld, `PASSED +N8 .*`+failedOver+`(?s:.*)PASSED +slow-region .*`+failedOver,
		"--survive", "region", "--scenario", "N8,slow-region")
}
