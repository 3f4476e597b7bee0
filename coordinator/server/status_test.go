package server

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestStatusDoesNotCountAnotherRegionsSlots(t *testing.T) {
	t.Parallel()
	s := survive(t, func(n int) string { return []string{"east", "west"}[n%2] })
	var status admin.Status
	eventually(t, "west holds its slots", func() bool {
		code, _, body := ask(t, web(t, nil), "GET", "http://"+s.addr.Admin+"/v1/status", "", "")
		if err := json.Unmarshal([]byte(body), &status); err != nil || code != http.StatusOK {
			t.Fatalf("%d %s: %v", code, body, err)
		}
		return len(status.Members) == 1 && status.Members[0].Slots == slot.Count/2
	})
	if status.Unheld != 0 {
		t.Errorf("%d slots are reported without a holder, want 0", status.Unheld)
	}
}
