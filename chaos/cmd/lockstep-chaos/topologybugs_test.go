//go:build servers

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

const cardsEntry = `
  - name: %s
    command: ["{topology_dir}/cards", "--bug=%[1]s", "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
    ready: /lockstep/probe
    pay: {try: /spend/try, confirm: /spend/confirm, cancel: /spend/cancel}
    receive: {try: /earn/try, confirm: /earn/confirm, cancel: /earn/cancel}
    payload: &body '{"user":"{account}","amount":{amount}}'
    account_field: user
    open_path: /accounts
    open: *body
    balances: /balances
    branches:
      - {name: limit, try: /limit/try, confirm: /limit/confirm, cancel: /limit/cancel,
         payload: '{"user":"{account}","limit":{"value":50000{amount},"version":{sequence}}}'}`

func TestTopologyBugsAreExplained(t *testing.T) {
	if testing.Short() {
		t.Skip("chaos scenarios: make test-full runs this test")
	}
	bin, dir := programs(t, ""), t.TempDir()
	if out, err := build.ForTest("-o", filepath.Join(dir, "cards"), "./testdata/cards").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const differs = `: \d+ in east, \d+ in west.*east answered 200.*west answered 200`
	for _, tc := range []struct{ second, want string }{
		{"correct", ""},
		{"assign", `assign: account acct\d+, field Last` + differs},
		{"clock", `clock: account acct\d+, field UsedAt` + differs},
		{"setting", `setting: account acct\d+, field Limit.version` + differs},
		{"cancel", `answered 500 .*account \S+acct\d+\S+ field Today: 0 before Try, \d+ after Cancel`},
	} {
		t.Run(tc.second, func(t *testing.T) {
			file := filepath.Join(dir, "topology.yaml")
			text := "participants:" + fmt.Sprintf(cardsEntry, "first") + "\n    replicated: {table: cards, id: id, available: free, held: held}" + fmt.Sprintf(cardsEntry, tc.second)
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			args, want := []string{"--bin", bin, "--topology", file, "--scenario", "M1", "--lanes", "16"}, report.ExitHeld
			if tc.want != "" {
				args, want = append(args, "--brief"), report.ExitViolation
			}
			code, r := suite(t, args...)
			violations := ""
			for _, c := range r.Scenarios[0].Checks {
				violations += strings.Join(c.Violations, "\n") + "\n"
			}
			if code != want || !regexp.MustCompile(tc.want).MatchString(violations) || strings.Contains(violations, "first:") {
				t.Errorf("exit %d, want %d with %q and no violation by the first participant", code, want, tc.want)
			}
		})
	}
}
