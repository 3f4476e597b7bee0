package control

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAScannerThatFallsBehindIsAnIssue(t *testing.T) {
	for behind, want := range map[time.Duration]bool{time.Minute: false, 3 * time.Hour: true} {
		var list issueList
		list.addScanBacklog(DriftStatus{BehindMillis: behind.Milliseconds()})
		if got := strings.Contains(fmt.Sprint(list), behind.String()+" behind"); got != want {
			t.Errorf("%v behind: %v", behind, list)
		}
	}
}
