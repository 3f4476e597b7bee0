package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
)

// TestEveryMutantAndEveryCheckerIsTried: a way to break the product that no test tries proves nothing, and a checker that no mutant must
// wake may be asleep. The page's table has them all, with who finds them. (The tests themselves need servers.)
func TestEveryMutantAndEveryCheckerIsTried(t *testing.T) {
	read := func(path ...string) string {
		raw, err := os.ReadFile(filepath.Join(path...))
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	tests, page := read("suite_test.go"), read(root, "docs", "reference", "chaos-mutants.md")
	paymentTests, guarantees := read("payments_test.go"), read(root, "docs", "reference", "guarantees.md")
	named := 0
	for _, of := range []string{"coordinator", "participants"} {
		for _, m := range regexp.MustCompile(`(?m)^\t[A-Z]\w+ += "([a-z-]+)"$`).FindAllStringSubmatch(read(root, of, "mutant", "mutant.go"), -1) {
			if !strings.Contains(tests, m[1]) && strings.Contains(paymentTests, m[1]) && strings.Contains(page, "`"+m[1]+"`") {
				continue // The payment scenarios have no numbered checkers.
			}
			if !strings.Contains(tests, m[1]) && strings.Contains(guarantees, "| `"+m[1]+"` |") {
				continue // TestEachMutantInTheGuaranteesIsCaught tries it.
			}
			if named++; !strings.Contains(tests, m[1]) {
				t.Errorf("%s breaks the product, and no test wants it found", m[1])
			}
		}
	}
	wakes := map[string]bool{}
	tried := regexp.MustCompile(`\{"([a-z-]+)", "([A-Za-z0-9-]+)", \[\]string\{([^}]*)\}`).FindAllStringSubmatch(tests, -1)
	for _, m := range tried {
		row := false
		for line := range strings.Lines(page) {
			all := strings.HasPrefix(line, "| `"+m[1]+"`") && strings.Contains(line, m[2])
			for id := range strings.SplitSeq(strings.ReplaceAll(m[3], `"`, ""), ", ") {
				wakes[id] = true
				all = all && strings.Contains(line, id)
			}
			row = row || all
		}
		if !row {
			t.Errorf("docs/reference/chaos-mutants.md has no row that says of %s: %s, found by %s", m[1], m[2], m[3])
		}
	}
	if named < 27 || len(tried) < named-1 { // transition-outside-step is found by conform
		t.Errorf("%d mutants, %d tries of them were read", named, len(tried))
	}
	for _, id := range check.IDs() {
		if !wakes[id] {
			t.Errorf("no mutant must be found by %s", id)
		}
	}
}
