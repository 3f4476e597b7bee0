package docs

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// moneyRow matches a row of the table in reference/guarantees.md. Its last cells are the tests and their mutant.
var moneyRow = regexp.MustCompile("(?m)^\\| G\\d+ \\|.*\\| (.*) \\| `([a-z-]+)` \\|$")

// testsByMutant also checks that each test is in the payment service or the replicated SDK, and returns its directory.
func testsByMutant(t *testing.T) (tests map[string][]string, directories map[string]string) {
	tests, directories = map[string][]string{}, map[string]string{}
	for _, row := range moneyRow.FindAllStringSubmatch(read(t, "reference/guarantees.md"), -1) {
		for _, name := range testName.FindAllStringSubmatch(row[1], -1) {
			file, err := exec.CommandContext(t.Context(), "git", "-C", root, "grep", "-l", "^func "+name[1]+"(", "--", "participants/internal/payments", "participants/replicated").Output()
			if err != nil {
				t.Fatalf("%s is not a test of payments or replicated: %v", name[1], err)
			}
			tests[row[2]], directories[name[1]] = append(tests[row[2]], name[1]), filepath.Join(root, path.Dir(string(file)))
		}
	}
	return tests, directories
}

func TestEachMutantOfThePaymentServiceBacksAGuarantee(t *testing.T) {
	tests, _ := testsByMutant(t)
	source := read(t, "../participants/mutant/mutant.go")
	for name := range tests {
		if !strings.Contains(source, `"`+name+`"`) {
			t.Errorf("the mutant %s does not exist", name)
		}
	}
	_, own, found := strings.Cut(source, "// The mutants of the payment service")
	if !found {
		t.Fatal("mutant.go has no mutants of the payment service")
	}
	for _, declared := range regexp.MustCompile(`= "([a-z-]+)"`).FindAllStringSubmatch(own, -1) {
		if len(tests[declared[1]]) == 0 {
			t.Errorf("reference/guarantees.md names no test for the mutant %s", declared[1])
		}
	}
}

func TestEachMutantInTheGuaranteesIsCaught(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds the tests again, and takes a minute")
	}
	tests, directories := testsByMutant(t)
	programs := map[string]string{}
	for _, dir := range directories {
		if programs[dir] != "" {
			continue
		}
		programs[dir] = filepath.Join(t.TempDir(), "test")
		if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags", "chaos", "-o", programs[dir], dir).CombinedOutput(); err != nil {
			t.Fatalf("build the tests of %s: %v\n%s", dir, err, out)
		}
	}
	run := func(test, mutant string) (output string, _ error) {
		command := exec.CommandContext(t.Context(), programs[directories[test]], "-test.run", "^"+test+"$", "-test.failfast")
		command.Dir, command.Env = directories[test], append(os.Environ(), "LOCKSTEP_MUTANT="+mutant)
		out, err := command.CombinedOutput()
		return string(out), err
	}
	for test := range directories {
		if out, err := run(test, ""); err != nil {
			t.Fatalf("%s fails without a mutant: %v\n%s", test, err, out)
		}
	}
	for mutant, names := range tests {
		for _, test := range names {
			if out, err := run(test, mutant); err == nil || !strings.Contains(out, "--- FAIL: "+test) {
				t.Errorf("%s does not catch %s: %v\n%s", test, mutant, err, out)
			}
		}
	}
}
