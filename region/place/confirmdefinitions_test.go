package place

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// confirmedBy makes one pass over a strict participant's page in east, and returns the definitions that it may then acknowledge.
func confirmedBy(t *testing.T, arb *arbiter.Arbiter, page []definition) (confirmed []definition) {
	t.Helper()
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch {
		case r.URL.Path == protocol.Delivered:
			var delivery confirmation
			err = json.NewDecoder(r.Body).Decode(&delivery)
			confirmed = delivery.Delivered
		case r.URL.Path == protocol.Definitions && !r.URL.Query().Has("after"):
			err = json.NewEncoder(w).Encode(definitionPage{Version: 1, Definitions: page, Next: "end", Strict: 1})
		default:
			err = json.NewEncoder(w).Encode(definitionPage{Strict: 1})
		}
		if err != nil {
			t.Error(err)
		}
	}))
	defer participant.Close()
	p, err := New(t.Context(), Config{Self: "east", Arbiter: arb, HTTP: participant.Client()})
	if err != nil {
		t.Fatal(err)
	}
	wallet := &registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": participant.URL, "west": participant.URL + "/west"}}
	if _, err := p.confirmDefinitions(t.Context(), wallet); err != nil {
		t.Fatal(err)
	}
	return confirmed
}

func TestAFreezeIsNotConfirmedWhileARegionThatIsOutHasSlots(t *testing.T) {
	t.Parallel()
	const westSlot = 7
	arb, _ := arbitertest.Start(t)
	roster, encodeErr := json.Marshal(survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{
		"east": {State: survival.Current}, "west": {State: survival.Out, Covered: true},
	}})
	initErr := arb.Init(t.Context(), []string{"east", "west"}, time.Now(), func(n int) string {
		if n == westSlot {
			return "west"
		}
		return "east"
	})
	_, putErr := arb.Put(t.Context(), survival.Table, arbiter.Row{Key: survival.RosterKey, Value: roster})
	owners, err := arb.Owners(t.Context())
	if err := errors.Join(encodeErr, initErr, putErr, err); err != nil {
		t.Fatal(err)
	}
	opening, freeze := definition{Account: "ann", Revision: 1}, definition{Account: "bob", Revision: 2}
	page := []definition{opening, freeze}
	if got := confirmedBy(t, arb, page); !slices.Equal(got, []definition{opening}) {
		t.Errorf("confirmed %v while west can commit a debit; want only the opening", got)
	}

	was := owners[westSlot]
	taken := slot.Owner{Region: "east", Epoch: was.Epoch.Next(owners[0].Epoch.Region()), Status: slot.Active, Lost: was.Epoch,
		Risk: slot.Risk{Policy: slot.Allow, Complete: true}, Seal: &slot.Seal{Epoch: was.Epoch, Forced: true}}
	if err := arb.Change(t.Context(), arbiter.Change{Slot: westSlot, From: was, To: taken}); err != nil {
		t.Fatal(err)
	}
	if got := confirmedBy(t, arb, page); !slices.Equal(got, page) {
		t.Errorf("confirmed %v after the takeover; want %v", got, page)
	}
}
