package control

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Verify is verifyRegions, and also checks the paths that clients' work takes.
func (s Monitor) Verify(ctx context.Context, a Actor, slotsPerRegion int) ([]Check, error) {
	checks, err := s.verifyRegions(ctx, a, slotsPerRegion)
	if err != nil {
		return nil, err
	}
	return append(checks, s.pathChecks(ctx)...), nil
}

// verifyRegions runs a test transaction in some slots of every region, and checks replication and the accounts.
func (s Monitor) verifyRegions(ctx context.Context, a Actor, slotsPerRegion int) ([]Check, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	regions, owners, err := s.settledRegions(ctx, s.region, nil)
	if err != nil {
		return nil, err
	}
	checks := s.memberWarnings(ctx)
	lost := failedOverRegions(regions)
	for _, r := range regions {
		written, check := s.testWrites(ctx, &r, owners, slotsPerRegion)
		checks = append(checks, check)
		if r.Status == nil {
			continue
		}
		if !r.failedOver() {
			checks = append(checks, r.failures(func(origin string) bool { return lost[origin] == 0 })...)
		}
		if broken := slices.Sorted(maps.Keys(r.Status.Unpublishable)); len(broken) > 0 {
			checks = append(checks, Check{Name: "publishing in " + r.Region, Text: fmt.Sprintf("slots %s do not replicate; slot %d: %s", SlotList(broken), broken[0], r.Status.Unpublishable[broken[0]])})
		}
		for _, to := range regions {
			if len(written) > 0 && to.Region != r.Region && to.Status != nil && !to.failedOver() {
				checks = append(checks, s.awaitReplication(ctx, written, r.Region, to.Region))
			}
		}
		stores := s.storeChecks(ctx, r.Region)
		checks = append(checks, stores...)
		if firstFailure(stores) != nil { // Their accounts cannot be checked.
			continue
		}
		accounts, err := s.accounts.accountChecks(ctx, &r, regions, owners)
		if err != nil {
			return nil, err
		}
		checks = append(checks, accounts...)
		for i := range r.Status.Origins {
			checks = append(checks, checkOrigin(r.Region, &r.Status.Origins[i], lost))
		}
	}
	return checks, nil
}

// testWrites returns the event number of the test transaction in each slot. Older coordinators report 0.
func (s Monitor) testWrites(ctx context.Context, r *Region, owners *slot.Map, most int) (map[int]uint64, Check) {
	check := Check{Name: "writes in " + r.Region, OK: true}
	if r.failedOver() {
		check.Text = fmt.Sprintf("none: the region failed, %d slots were taken from it and it owns none", r.Lost)
		return nil, check
	}
	written, tried := map[int]uint64{}, 0
	var err error
	for n, owner := range owners {
		if owner.Region != r.Region || owner.Status != slot.Active || tried >= most || err != nil {
			continue
		}
		tried++
		var body []byte
		if body, err = s.Regions.Any(ctx, r.Region, fmt.Sprintf("/v1/region/canary?slot=%d", n), []byte{}); err == nil {
			var reply struct{ Seq uint64 }
			err = json.Unmarshal(body, &reply)
			written[n] = reply.Seq
		}
	}
	check.OK, check.Text = err == nil, fmt.Sprintf("%d slots%s", tried, because(err))
	return written, check
}

// awaitReplication waits until the journal of region to has the test transactions of region from.
func (s Monitor) awaitReplication(ctx context.Context, written map[int]uint64, from, to string) Check {
	check := Check{Name: fmt.Sprintf("replication from %s to %s", from, to)}
	if slices.Contains(slices.Collect(maps.Values(written)), 0) {
		check.Waived, check.Text = true, "not checked, because "+from+" runs an older release"
		return check
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	for {
		var st adminclient.RegionStatus
		err := s.Regions.Call(ctx, to, http.MethodGet, "/v1/region/status", &st)
		if ctx.Err() != nil && check.Text != "" {
			return check
		}
		arrived := 0
		if origin := originOf(&st, from); origin != nil {
			for _, chain := range origin.Slots {
				if seq, ok := written[chain.Slot]; ok && chain.Applied >= seq {
					arrived++
				}
			}
		}
		check.OK, check.Text = arrived == len(written), fmt.Sprintf("%d of %d test transactions arrived%s", arrived, len(written), because(err))
		if check.OK || delay.Sleep(ctx, 100*time.Millisecond) != nil {
			return check
		}
	}
}

// checkOrigin checks what a region receives from another one. A region in lost may be silent, and its last events may be missing.
func checkOrigin(region string, origin *replica.OriginStatus, lost map[string]int) Check {
	taken, stopped := lost[origin.Region], 0
	for _, stop := range origin.Stopped {
		if taken == 0 || !stop.Missing {
			stopped++
		}
	}
	check := Check{Name: fmt.Sprintf("%s hears %s", region, origin.Region), OK: stopped == 0}
	if taken > 0 {
		check.Text = fmt.Sprintf("it was failed over and may be silent: heard %s, %d slots were taken from it, %d chains stopped for reasons other than its unreplicated events", ago(origin.HeardMillis), taken, stopped)
		return check
	}
	check.OK = check.OK && !silent(origin.HeardMillis)
	check.Text = fmt.Sprintf("%s, %d events behind, %d chains stopped", ago(origin.HeardMillis), origin.LagEvents, stopped)
	if origin.Foreign > 0 {
		check.Text += fmt.Sprintf("; skipped %d Kafka messages of another deployment", origin.Foreign)
	}
	return check
}
