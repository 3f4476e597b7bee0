package control

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

func TestAdviceFitsTheRegionsState(t *testing.T) {
	wallet := func(err error) []health.Component {
		return []health.Component{health.Observed(health.Participant, "east", "wallet", err)}
	}
	for _, c := range []struct {
		region       Region
		status, want string
	}{
		{Region{Components: wallet(nil)}, `{"apply_stuck":"x"}`, string(ScanDrift)},
		{Region{Components: wallet(io.EOF)}, `{"apply_stuck":"x"}`, string(ListParticipants)},
		{Region{}, `{"arbiter_restored":true}`, string(ArbiterRestored)},
		{Region{Away: 512}, `{"failing":{"journal":"slow"}}`, "only its recovery waits"},
		{Region{Region: "east", Away: 512}, `{"origins":[{"region":"east","lag_ms":40000}]}`, "after its outage"},
	} {
		if err := json.Unmarshal([]byte(c.status), &c.region.Status); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(issues([]Region{c.region}, "", DriftStatus{})); !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in %s", c.status, c.want, got)
		}
	}
}
