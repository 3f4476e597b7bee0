package demo

import (
	"strings"
	"testing"
	"time"
)

func TestProgressIsSparseInALogAndInPlaceOnATerminal(t *testing.T) {
	play := func(terminal bool) string {
		var out strings.Builder
		c := &console{out: &out, terminal: terminal}
		for second := range 40 {
			c.progress(time.Duration(second)*time.Second, "busy")
		}
		c.line("step")
		c.progress(time.Minute, "")
		return out.String()
	}
	if got, want := play(false), " 15.0s  busy\n 30.0s  busy\nstep\n"; got != want {
		t.Errorf("log: %q, want %q", got, want)
	}
	got := play(true)
	if strings.Count(got, "\n") != 1 || strings.Count(got, "busy") != 41 || !strings.Contains(got, eraseLine+"step\n") || !strings.HasSuffix(got, eraseLine) {
		t.Errorf("terminal: %q", got)
	}
}
