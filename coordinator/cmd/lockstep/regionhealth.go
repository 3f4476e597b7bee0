package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/server"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// addFailures merges the failures that another coordinator of the region reports.
func (v *regionView) addFailures(st *server.RegionStatus) {
	if v.Status.Failing == nil {
		v.Status.Failing = map[string]string{}
	}
	maps.Copy(v.Status.Failing, st.Failing)
	for _, theirs := range st.Origins {
		if ours := originOf(v.Status, theirs.Region); ours != nil {
			ours.KafkaError = cmp.Or(ours.KafkaError, theirs.KafkaError)
			ours.Foreign += theirs.Foreign
		}
	}
}

func originOf(st *server.RegionStatus, region string) *replica.OriginStatus {
	for i := range st.Origins {
		if st.Origins[i].Region == region {
			return &st.Origins[i]
		}
	}
	return nil
}

// failures returns a failed check for each broken dependency of a region, and for each needed origin whose Kafka it cannot read.
func (v *regionView) failures(needed func(origin string) bool) []check {
	var out []check
	for _, name := range slices.Sorted(maps.Keys(v.Status.Failing)) {
		out = append(out, check{Name: name + " in " + v.Region, Text: v.Status.Failing[name]})
	}
	for _, origin := range v.Status.Origins {
		if origin.KafkaError != "" && needed(origin.Region) {
			out = append(out, check{Name: fmt.Sprintf("kafka of %s from %s", origin.Region, v.Region), Text: origin.KafkaError})
		}
	}
	return out
}

// lookPatiently repeats look for up to --timeout while a dependency fails whose check is not waived.
// A probe's result can be some seconds old, so a service that has just recovered may still be reported.
func (c *contextFile) lookPatiently(e *env, o *opened, waived []string) ([]regionView, *slot.Map, error) {
	counts := func(failed check) bool { return !slices.Contains(waived, strings.Fields(failed.Name)[0]) }
	for deadline := time.Now().Add(c.Timeout); ; time.Sleep(500 * time.Millisecond) {
		views, owners, err := c.look(e, o)
		up := func(region string) bool {
			return slices.ContainsFunc(views, func(v regionView) bool { return v.Region == region && v.Status != nil })
		}
		failing := func(v regionView) bool { return v.Status != nil && slices.ContainsFunc(v.failures(up), counts) }
		if err != nil || !slices.ContainsFunc(views, failing) || time.Now().After(deadline) {
			return views, owners, err
		}
	}
}

// testWrites maps slots to the event numbers of verify's test transactions. Older coordinators report 0.
type testWrites map[int]uint64

// write runs a test transaction in slot n.
func (w testWrites) write(ctx context.Context, a *asker, region string, n int) error {
	var reply struct{ Seq uint64 }
	body, err := a.askAny(ctx, region, fmt.Sprintf("/v1/region/canary?slot=%d", n), []byte{})
	if err == nil {
		err = json.Unmarshal(body, &reply)
		w[n] = reply.Seq
	}
	return err
}

// await waits until the journal of region to has the test transactions of region from, or ctx ends.
func (w testWrites) await(ctx context.Context, a *asker, from, to string) check {
	ck := check{Name: fmt.Sprintf("replication from %s to %s", from, to)}
	if slices.Contains(slices.Collect(maps.Values(w)), 0) {
		ck.Waived, ck.Text = true, "not checked, because "+from+" runs an older release"
		return ck
	}
	for ctx.Err() == nil {
		var st server.RegionStatus
		err := a.ask(ctx, to, http.MethodGet, "/v1/region/status", &st)
		if ctx.Err() != nil && ck.Text != "" {
			break
		}
		arrived := 0
		if origin := originOf(&st, from); origin != nil {
			for _, chain := range origin.Slots {
				if seq, ok := w[chain.Slot]; ok && chain.Applied >= seq {
					arrived++
				}
			}
		}
		ck.OK, ck.Text = arrived == len(w), fmt.Sprintf("%d of %d test transactions arrived%s", arrived, len(w), because(err))
		if ck.OK {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return ck
}
