package report

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func TestNoSeparatorExposesAFormula(t *testing.T) {
	for raw, want := range map[string]string{"a;=2+2;b": "a;'=2+2;b", " =2+2": "' =2+2", "a\t@x\n-1": "a\t'@x\n'-1", `a;"=1"`: `a;'"=1"`, "A-1,2": "A-1,2"} {
		if got := text(raw); got != want {
			t.Errorf("%q became %q, want %q", raw, got, want)
		}
	}
}

func TestTheCSVReportStartsWithAByteOrderMark(t *testing.T) {
	var out strings.Builder
	if err := CSV(&out, func(func(dayend.Finding) error) error { return nil }); err != nil || !strings.HasPrefix(out.String(), "\ufeffid,") {
		t.Errorf("%q, %v", out.String(), err)
	}
}
