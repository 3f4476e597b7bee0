package place

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestRecoveryBoundsItsRequestsToAParticipant(t *testing.T) {
	t.Parallel()
	var running, served atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			return
		}
		if n := running.Add(1); n > demotionsAtOnce {
			t.Errorf("%d concurrent requests", n)
		}
		time.Sleep(20 * time.Millisecond)
		running.Add(-1)
		served.Add(1)
	}))
	defer srv.Close()
	p := &Place{cfg: Config{HTTP: srv.Client()}}
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			if err := p.move(t.Context(), srv.URL, "/lockstep/homes", nil); err != nil {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); served.Load() != 64 {
		t.Fatalf("%d requests were served", served.Load())
	}
}

// slowDemotions takes a second for each request to give up slots, however many it names. refused and hung are the numbers of the requests that fail.
type slowDemotions struct {
	requests      atomic.Int32
	refused, hung int32
}

func (d *slowDemotions) RoundTrip(r *http.Request) (*http.Response, error) {
	status := http.StatusOK
	if r.Method == http.MethodPost {
		switch d.requests.Add(1) {
		case d.refused:
			status = http.StatusServiceUnavailable
		case d.hung:
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		time.Sleep(time.Second)
	}
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

func TestManyDemotionsEndSoon(t *testing.T) {
	for name, c := range map[string]struct {
		refused, hung         int32
		compacts, isTakenOver bool
		most                  time.Duration
	}{
		"slots gather behind a slow request":      {compacts: true, most: 4 * time.Second},
		"a shared request fails once":             {compacts: true, refused: 2, most: 5 * time.Second},
		"a shared request times out":              {compacts: true, hung: 2, most: 2 * time.Minute},
		"the region takes the waiting slots over": {isTakenOver: true, most: 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &Place{cfg: Config{Self: "east", HTTP: &http.Client{Transport: &slowDemotions{refused: c.refused, hung: c.hung}}}}
				part := &registry.Participant{Endpoints: map[string]string{"east": "http://ledger"}}
				part.Compacts = c.compacts
				began := time.Now()
				var slots sync.WaitGroup
				var taken slot.Map
				for n := range 200 {
					time.Sleep(10 * time.Millisecond)
					taken[n].Epoch = 1
					slots.Go(func() {
						err := p.demote(t.Context(), part, engine.Move{Slot: n})
						if isObsolete := c.isTakenOver && errors.Is(err, engine.ErrOwnerChanged); err != nil && !isObsolete {
							t.Error(err)
						}
					})
				}
				if c.isTakenOver {
					p.owners.Store(&taken)
				}
				slots.Wait()
				if took := time.Since(began); took > c.most {
					t.Errorf("the demotions of slots that arrived within 2 s ended after %v of simulated time", took)
				}
			})
		})
	}
}

func TestASlotThatReturnsBeforeItsHandBackIsDemoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		participant := &slowDemotions{}
		p := &Place{cfg: Config{Self: "east", HTTP: &http.Client{Transport: participant}}}
		p.owners.Store(&slot.Map{7: {Region: "east", Epoch: 301}})
		atPreviousEpoch := engine.Move{Slot: 7, Owner: slot.Owner{Region: "east", Epoch: 202}}
		err := p.demote(t.Context(), &registry.Participant{Endpoints: map[string]string{"east": "http://ledger"}}, atPreviousEpoch)
		if err != nil || participant.requests.Load() != 1 {
			t.Errorf("the participant got %d requests: %v", participant.requests.Load(), err)
		}
	})
}

func TestHundredsOfSlotsAreCutAFewAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running, excess, done atomic.Int32
		p := &Place{cfg: Config{Cut: func(context.Context, int, slot.Seal, []engine.Row, []record.Event) ([]record.Event, error) {
			if running.Add(1) > 32 {
				excess.Add(1)
			}
			time.Sleep(50 * time.Millisecond)
			running.Add(-1)
			done.Add(1)
			return nil, nil
		}}}
		var slots sync.WaitGroup
		for n := range 200 {
			slots.Go(func() {
				if _, err := p.cutJournal(t.Context(), n, slot.Seal{}, nil, nil); err != nil {
					t.Error(err)
				}
			})
		}
		slots.Wait()
		if done.Load() != 200 || excess.Load() > 0 {
			t.Errorf("%d of %d cuts of the journal were over the limit", excess.Load(), done.Load())
		}
	})
}

type countedChecks struct{ count int }

func (c *countedChecks) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet {
		c.count++
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestASeriesOfDemotionsChecksItsParticipantOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks countedChecks
		p := &Place{cfg: Config{HTTP: &http.Client{Transport: &checks}}}
		for _, pause := range []time.Duration{0, 0, 0, time.Second, 0} {
			time.Sleep(pause)
			if err := p.move(t.Context(), "http://wallet", "/lockstep/homes", nil); err != nil {
				t.Fatal(err)
			}
		}
		if checks.count != 2 {
			t.Fatalf("%d checks, want one before each of two series", checks.count)
		}
	})
}
