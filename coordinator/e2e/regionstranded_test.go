package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// unadopted is what west's coordinator says of slots whose accounts did not come.
func (d *deployment) unadopted() (slots []int) {
	d.t.Helper()
	var st struct {
		Unadopted []int `json:"unadopted"`
	}
	resp, err := http.Get("http://" + d.coord["west"].addr.Admin + "/v1/region/status")
	if err == nil {
		err = errors.Join(json.NewDecoder(resp.Body).Decode(&st), resp.Body.Close())
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return st.Unadopted
}

// TestARegionIsLostBetweenReleaseAndAdoption: slots are handed over while the target's wallets are down, and then the source is
// lost, which has what it released. Until then nobody can spend from those accounts; the failover makes the target's copies of
// them homes, like those of the slots that it takes.
func TestARegionIsLostBetweenReleaseAndAdoption(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	d.level(20 * time.Second)
	var slots []string // The handover stops at its first unadopted slot, which must have an account.
	for _, id := range d.accounts.moving {
		slots = append(slots, fmt.Sprint(slot.Of(id)))
	}
	tool := d.tool(d.move("handover", "east", "west", "--slots", strings.Join(slots, ","), "--batch", "1", "--pause", "500ms", "--accounts-wait", "1s")...)
	d.watchMove("west", 1) // Any further delay could let the wallets adopt the slot.
	d.purse["west"].kill()
	eventually(t, 30*time.Second, "west says that accounts did not come", func() bool { return len(d.unadopted()) > 0 })
	d.awaitGauge("west", "lockstep_slots_unadopted", 1, 1024)
	// The checks above overlap with the handover's fixed wait for the adoption.
	if code := tool.ended(120 * time.Second); code != 1 || !strings.Contains(tool.text(), "are unusable in west") {
		t.Fatalf("the handover ended with %d:\n%s", code, tool.text())
	}
	d.killRegion("east")
	d.again(d.purse, "west")

	pay := func(name, from string, within time.Duration) (client.State, error) {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		return d.coord["west"].client().Execute(ctx, d.payment(name, from, from, d.accounts.west[0], 10), client.Settled)
	}
	stranded := d.unadopted()
	if len(stranded) != 1 {
		t.Fatalf("the handover has continued past an unadopted batch: slots %v", stranded)
	}
	last := d.accounts.moving[slices.IndexFunc(d.accounts.moving, func(id string) bool { return slot.Of(id) == stranded[0] })]
	if s, err := pay("stuck", last, 3*time.Second); err == nil && s.Committed() {
		t.Fatal("an account spends whose counters are in the region that released it")
	}
	lost := d.failover("east", "west", "--fenced-by", "power", "--at-risk", "allow")
	if code := lost.ended(60 * time.Second); code != 0 || !strings.Contains(lost.text(), "to west but not their accounts") {
		t.Fatalf("the failover ended with %d:\n%s", code, lost.text())
	}
	for i, from := range append(append([]string{}, d.accounts.moving...), d.accounts.staying...) {
		eventually(t, 30*time.Second, "a payment from "+from, func() bool {
			s, err := pay(fmt.Sprint("after-", i), from, 10*time.Second)
			return err == nil && s.Committed()
		})
	}
	if n := len(d.unadopted()); n != 0 {
		t.Errorf("the accounts of %d slots are still missed", n)
	}
	d.revive("east")
	d.settle(90 * time.Second)
	eventually(t, 30*time.Second, "the payment that was put off ends", func() bool {
		s, err := pay("stuck", last, 5*time.Second)
		return err == nil && s.Ended()
	})
	d.level(60 * time.Second)
}
