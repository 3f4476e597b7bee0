package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const runbookDir = "../../../docs/runbooks"

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// runbook runs the lockstep commands of one page in order. The test fails if it does not expect every one of them.
type runbook struct {
	t        *testing.T
	warning  string            // the page's first paragraph
	commands []string          // not run yet
	values   map[string]string // replacements for placeholders such as FILE
}

func openRunbook(t *testing.T, page string) *runbook {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(runbookDir, page+".md"))
	if err != nil {
		t.Fatal(err)
	}
	r := &runbook{t: t}
	_, body, _ := strings.Cut(string(raw), "\n\n")
	r.warning, _, _ = strings.Cut(body, "\n\n")
	for _, block := range shellBlock.FindAllStringSubmatch(body, -1) {
		for line := range strings.Lines(block[1]) {
			if command, ok := strings.CutPrefix(strings.TrimSpace(line), "lockstep "); ok {
				r.commands = append(r.commands, command)
			}
		}
	}
	t.Cleanup(func() {
		if len(r.commands) > 0 && !t.Failed() {
			t.Errorf("%s.md has commands without an expected exit code: %q", page, r.commands)
		}
	})
	return r
}

// expect runs the page's next command, which must start with prefix, exit with code and print each of texts.
func (r *runbook) expect(prefix string, code int, texts ...string) string {
	r.t.Helper()
	if len(r.commands) == 0 || !strings.HasPrefix(r.commands[0], prefix) {
		r.t.Fatalf("the next command should be %q; the page continues with %q", prefix, r.commands)
	}
	command := r.commands[0]
	r.commands = r.commands[1:]
	args := strings.Fields(command)
	for i, word := range args {
		if value, ok := r.values[word]; ok {
			args[i] = value
		}
	}
	var out strings.Builder
	if got := run(r.t.Context(), args, &out, &out, noEnv); got != code {
		r.t.Errorf("lockstep %s: exit code %d, want %d\n%s", command, got, code, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			r.t.Errorf("lockstep %s did not print %q:\n%s", command, text, &out)
		}
	}
	return out.String()
}
