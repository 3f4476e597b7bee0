package findings

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/history"
)

func TestTheKindOfABlockSelectsItsRepairWhateverTheTextSays(t *testing.T) {
	for cause, want := range map[string]bool{history.HomeWasBlocked: true, "restored": false} {
		f := &Finding{Account: "ann", Region: "west"}
		MarkEqualButBlocked(f, cause)
		Propose(f, "unblock it", AccountRepair{Do: "unblock"})
		older := *f
		older.BlockedBy = ""
		f.Text = equalButBlocked(f, map[bool]string{true: "reworded", false: history.AdoptionRefused}[want])
		if f.CompletesAdoption() != want || older.CompletesAdoption() != want {
			t.Errorf("%s: it completes an adoption: %t, and as an older release's: %t", cause, f.CompletesAdoption(), older.CompletesAdoption())
		}
	}
}
