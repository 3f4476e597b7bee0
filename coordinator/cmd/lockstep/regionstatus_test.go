package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// A region's exposure is that of all its coordinators, each of which knows its own partitions alone.
func TestARegionIsWhatAllItsCoordinatorsSay(t *testing.T) {
	t.Parallel()
	serve := func(answer string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/region/status" || answer == "" {
				http.Error(w, "it is starting", http.StatusServiceUnavailable)
				return
			}
			_, _ = io.WriteString(w, answer)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	one := serve(`{"region":"east","open":3,"unpublished":2,"unacknowledged":{"west":5,"south":1},"held":10,"arbiter_ms":7}`)
	two := serve(`{"region":"east","open":4,"unpublished":1,"unacknowledged":{"west":6},"held":20,"arbiter_ms":8,"unpublishable":{"9":"broken","4":"broken too"}}`)
	a := &asker{client: http.DefaultClient, o: &opened{file: &topology.File{Regions: map[string]topology.Region{
		"east": {Admin: []string{one, two}}, "west": {Admin: []string{serve(""), two}}, "south": {Admin: []string{serve("")}}, "north": {},
	}}}}
	owners := &slot.Map{}
	owners[1] = slot.Owner{Region: "east", Status: slot.Active}
	v := a.view(t.Context(), "east", owners)
	if v.State != "up" || v.Error != "" || v.Slots[slot.Active] != 1 || v.Status.Open != 7 || v.Status.Unpublished != 3 || v.Status.Held != 30 ||
		v.Status.Unacknowledged["west"] != 11 || v.Status.Unacknowledged["south"] != 1 || exposed(v.Status) != 14 || unpublishable(v.Status) != 4 || v.Status.ArbiterMillis != 7 {
		t.Errorf("%+v %+v", v, v.Status)
	}
	if v := a.view(t.Context(), "west", owners); v.State != "up 1/2" || !strings.Contains(v.Error, "it is starting") || v.Status == nil || v.Status.Open != 4 {
		t.Errorf("one of two: %+v %+v", v, v.Status)
	}
	for _, region := range []string{"south", "north"} {
		if v := a.view(t.Context(), region, owners); v.State != "unreachable" || v.Error == "" || v.Status != nil {
			t.Errorf("%s: %+v", region, v)
		}
	}
}

// TestTheStatusSaysWhatToDoWhereSomethingWaits: every region answers, no operation is under way, and yet payments or decisions wait.
func TestTheStatusSaysWhatToDoWhereSomethingWaits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	hears := func(region string, ms, arbiter int) string {
		return fmt.Sprintf(`{"arbiter_ms": %d, "origins": [{"region": %q, "heard_ms": %d}]}`, arbiter, region, ms)
	}
	for _, c := range []struct{ name, east, west, next, cell string }{
		{"all is well", hears("west", 30, 5), hears("east", 9000, 5), "", "east 9000 ms"},
		{"the link is cut", hears("west", 30, 5), hears("east", 12000, 5), "next: lockstep region verify --context " + w.file + "  # docs/runbooks/link-down.md; west does not hear east (12000 ms)", "east 12000 ms"},
		{"never heard", hears("west", -1, 5), hears("east", 30, 5), "next: lockstep region verify --context " + w.file + "  # docs/runbooks/link-down.md; east does not hear west (never)", "west never"},
		{"far behind", hears("west", 30, 5), `{"arbiter_ms": 5, "origins": [{"region": "east", "heard_ms": 200, "lag_ms": 40000, "lag_events": 9}]}`,
			"# docs/runbooks/link-down.md; west hears east, and is 40000 ms behind: is east's Kafka within reach of both?", "east 9 events 40000 ms"},
		{"no arbiter", hears("west", 30, 5), hears("east", 30, -1), "# docs/runbooks/link-down.md; west has not heard the arbiter (never)", "never"},
		{"the arbiter fills up", hears("west", 30, 5), `{"arbiter_ms": 5, "arbiter_percent": 61, "arbiter_full": true, "origins": [{"region": "east", "heard_ms": 12000}]}`,
			"next: lockstep region verify --context " + w.file + "  # docs/runbooks/arbiter-full.md; the arbiter is 61% full", "east 12000 ms"},
		{"a copy's participant is down", hears("west", 30, 5), `{"arbiter_ms": 5, "apply_lag": 7, "apply_stuck": "the effect of g, branch 1, not taken at http://w:1/pay/apply", "origins": []}`,
			"next: lockstep participant list --context " + w.file + "  # copies in west wait for a participant: the effect of g, branch 1, not taken at http://w:1/pay/apply", "7"},
		{"accounts that did not come", hears("west", 30, 5), `{"arbiter_ms": 5, "unadopted": [4, 6], "origins": []}`, "next: lockstep drift run --context " + w.file + "  # docs/runbooks/handover-stuck.md; 2 slots came to west", ""},
	} {
		w.status("east", c.east)
		w.status("west", c.west)
		out := w.must("region", "status")
		if !strings.Contains(out, c.next) || (c.next == "") == strings.Contains(out, "next:") || !strings.Contains(out, c.cell) || strings.Contains(out, "-1 ms") {
			t.Errorf("%s: want %q and %q in\n%s", c.name, c.next, c.cell, out)
		}
	}
}
