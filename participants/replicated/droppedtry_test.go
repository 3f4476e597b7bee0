package replicated_test

import (
	"fmt"
	"testing"
)

func TestATryRunsAgainAfterItsHoldLeftWithItsSlot(t *testing.T) {
	for name, leave := range map[string]func(*site){
		"demoted":  func(s *site) { s.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot)) },
		"released": func(s *site) { s.release(200) },
		"released live": func(s *site) {
			s.ok("POST", "/lockstep/release?live=true", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, annSlot))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withReplacedRows(t, func(t *testing.T, east, _ *site) {
				east.do("spent", 700, "try")
				east.do("committed", 100, "try")
				east.do("recreated", 20, "try")
				east.do("repeated", 3, "try")
				leave(east)
				east.do("recreated", 20, "hold", "hold")
				east.want(980, 20, 0)
				east.ok("POST", slotPath("adopt", 301)+"&forced=true&at_risk=allow", "")
				east.epoch = 301
				east.do("committed", 100, "apply", "try")
				east.do("repeated", 3, "try", "try")
				east.want(877, 23, 100)
				east.do("other", 800, "try", "confirm")
				wantError(t, east.call("spent", 700, "try"), 409, "")
				east.do("spent", 700, "cancel")
				east.do("recreated", 20, "apply")
				east.do("repeated", 3, "cancel")
				east.want(80, 0, 920)
			})
		})
	}
}
