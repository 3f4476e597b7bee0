package scenario

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/tap"
)

func TestOnlyARouteThatNeverSucceedsIsMissing(t *testing.T) {
	calls := slices.Repeat([]tap.Call{{Branch: "pay", Op: "try", Status: 200}, {Branch: "pay", Op: "confirm", Status: 404}}, missingAfter)
	if err := missingRoute(calls); err == nil || !strings.Contains(err.Error(), "confirm of branch pay") {
		t.Errorf("a missing confirm: %v", err)
	}
	if err := missingRoute(append(calls, tap.Call{Branch: "pay", Op: "confirm", Status: 200})); err != nil {
		t.Error(err)
	}
}
