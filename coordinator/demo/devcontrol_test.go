package demo

import (
	"strings"
	"testing"
)

func TestAFailbacksBatchesAreSummarizedAndItsProblemsAreKept(t *testing.T) {
	const (
		batch = "draining the slots\nwaiting for the target to catch up\nthe target takes the slots\na batch has arrived\npausing between batches\n"
		start = "step 7 of 8: fail back\n"
		retry = "a batch missed its deadline and was rolled back; retrying\n"
		end   = "region east has recovered\n"
	)
	for out, want := range map[string]string{
		start + end:                             start + end,
		start + strings.Repeat(batch, 16) + end: start + "batches of slots moved: 16\n" + end,
		start + batch + retry + batch + batch:   start + "batches of slots moved: 1\n" + retry + "batches of slots moved: 2\n",
	} {
		if got := summarizeBatches(out); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
