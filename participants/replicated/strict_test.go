package replicated_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestAnOpeningWaitsForEveryRegionThatIsNotOut(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		a, _ := arbitertest.Start(t)
		setRoster := func(phase survival.Phase, east, west survival.State) {
			_, row, readErr := a.Roster(t.Context())
			value, encodeErr := json.Marshal(survival.Roster{Phase: phase, Regions: map[string]survival.Member{"east": {State: east}, "west": {State: west}}})
			row.Value = value
			if _, err := a.Put(t.Context(), row.Table, row.Row); errors.Join(readErr, encodeErr, err) != nil {
				t.Error(readErr, encodeErr, err)
			}
		}
		var isDown, deposes atomic.Bool
		next := west.handler
		west.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("exact") && deposes.Swap(false) {
				setRoster(survival.On, survival.Out, survival.Current)
			}
			if isDown.Load() {
				http.Error(w, "down", http.StatusBadGateway)
				return
			}
			next.ServeHTTP(w, r)
		})
		isStrict := func() bool {
			return strings.Contains(east.ok("GET", "/lockstep/definitions?for=west&after=z", ""), `"strict"`)
		}
		opens := func(id string) {
			t.Helper()
			awaitCondition(t, "the opening of "+id, func() bool { return east.accounts.Open(t.Context(), id, credits{}) == nil })
		}
		waits := func(id string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			wantError(t, east.accounts.Open(ctx, id, credits{}), http.StatusServiceUnavailable, branch.ErrUnconfirmed.Error())
		}

		setRoster(survival.Entering, survival.Out, survival.Out)
		west.ok("POST", "/lockstep/definitions/mode", `{"strict":true,"revision":1}`)
		newScanner(t, a, east, west).relayWith(place.Config{Self: "east", Survive: true})
		awaitCondition(t, "the mode", isStrict)
		opens("bob")
		if all := west.ok("GET", "/lockstep/definitions/all", ""); !strings.Contains(all, "bob") {
			t.Errorf("west could not give the opening back: %s", all)
		}

		east.start() // No coordinator polls this process.
		isDown.Store(true)
		waits("cat")
		setRoster(survival.On, survival.Current, survival.Joining)
		waits("cat")
		setRoster(survival.On, survival.Current, survival.Out)
		opens("cat")
		if got, err := east.accounts.AdoptRows(t.Context(), nil); err != nil || got.Undelivered != 0 {
			t.Errorf("an adoption has waited for a region that is out: %+v, %v", got, err)
		}

		isDown.Store(false)
		setRoster(survival.On, survival.Current, survival.Current)
		opens("dan")
		deposes.Store(true)
		waits("eve")

		awaitCondition(t, "the failover", func() bool { return !deposes.Load() })
		setRoster(survival.Off, survival.Out, survival.Out)
		awaitCondition(t, "an empty outbox without the mode", func() bool {
			return !isStrict() && !strings.Contains(east.ok("GET", "/lockstep/definitions?for=north", ""), "account")
		})
		isDown.Store(true)
		must(t, east.accounts.Open(t.Context(), "fay", credits{}))
	})
}
