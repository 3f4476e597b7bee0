package doctor

import (
	"errors"
	"testing"
)

func TestADriverErrorIsReportedOnOneLine(t *testing.T) {
	var r report
	r.require(errors.New("failed to connect:\n\t127.0.0.1:1: refused"), "journal", "", "")
	if want := "failed to connect: 127.0.0.1:1: refused"; r[0].Detail != want {
		t.Errorf("got %q, want %q", r[0].Detail, want)
	}
}
