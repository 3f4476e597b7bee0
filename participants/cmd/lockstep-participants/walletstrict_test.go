package main

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestADeposedRegionsStateChangeIsNeitherAcknowledgedNorPreferred(t *testing.T) {
	t.Parallel()
	east, west := newPlace(t, "east"), newPlace(t, "west")
	const opening, reopen, freeze = `{"id":"ann","currency":"CNY"}`, `{"id":"ann","state":"open"}`, `{"id":"ann","state":"frozen"}`
	for _, p := range []*place{east, west} {
		p.must("POST", "/lockstep/homes", []map[string]any{{"slot": slot.Of("ann"), "epoch": 101, "here": true}})
		p.must("POST", "/accounts", []byte(opening))
	}
	east.must("POST", "/lockstep/definitions/mode", []byte(`{"strict":true,"revision":7}`))
	east.must("POST", "/lockstep/definitions/mode", []byte(`{"strict":false,"revision":6}`)) // It is late.
	waits := func(path, body string) {
		if status, answer := east.do("POST", path, []byte(body)); status != http.StatusServiceUnavailable {
			t.Errorf("%s: %d %s", body, status, answer)
		}
	}
	waits("/accounts/state", reopen)
	var repeats sync.WaitGroup
	repeats.Go(func() { waits("/accounts/state", reopen) })
	repeats.Go(func() { waits("/accounts", opening) })
	repeats.Wait()

	west.must("POST", "/accounts/state", []byte(freeze))
	page := east.must("GET", "/lockstep/definitions?for=*", nil)
	if answer := west.must("POST", "/lockstep/definitions?exact=true", page); !strings.Contains(string(answer), "newer definition") {
		t.Errorf("west has taken %s: %s", page, answer)
	}
}
