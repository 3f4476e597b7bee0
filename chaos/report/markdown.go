package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/check"
)

// markdownMost bounds the text of one reason: systems that show the page refuse a long one whole.
const markdownMost = 500

// Markdown writes the run as a page for systems that show one beside the job (GitHub's step summary): what is not green first, each with
// the command that draws the same again; the rest is folded.
func (r *Run) Markdown(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "## Chaos suite: %s\n\nSeed %d. %s\n\n", r.Summary(), r.Seed, cell(r.Bed))
	red := false
	for i := range r.Scenarios {
		s := &r.Scenarios[i]
		if s.Verdict == check.Passed || s.Verdict == check.Skipped && !r.isMissed(*s) {
			continue
		}
		if !red {
			b.WriteString("| scenario | verdict | why | again |\n|---|---|---|---|\n")
			red = true
		}
		why := s.Harness
		if len(s.Reasons) > 0 {
			why = s.Reasons[0]
		}
		fmt.Fprintf(&b, "| %s: %s | **%s** | %s | `%s` |\n", s.ID, cell(s.Title), s.Verdict, cell(why), cell(replay(s)))
	}
	for _, id := range r.Unrun {
		fmt.Fprintf(&b, "\n%s was not run: the time limit (--budget) was reached.\n", id)
	}
	for _, what := range r.unseen() {
		fmt.Fprintf(&b, "\nNever seen: %s.\n", what)
	}
	b.WriteString("\n<details><summary>All scenarios</summary>\n\n| scenario | verdict | seconds |\n|---|---|---|\n")
	for i := range r.Scenarios {
		s := &r.Scenarios[i]
		fmt.Fprintf(&b, "| %s: %s | %s | %.0f |\n", s.ID, cell(s.Title), s.Verdict, s.Seconds)
	}
	b.WriteString("\n</details>\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// cell is text that stays in its cell, and means nothing to whoever shows it.
func cell(s string) string {
	if len(s) > markdownMost {
		s = strings.ToValidUTF8(s[:markdownMost], "") + "…"
	}
	return strings.NewReplacer("|", "\\|", "\n", " ", "<", "&lt;", "`", "'").Replace(s)
}
