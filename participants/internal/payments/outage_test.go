package payments

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

func TestARequestThatItsChannelFailsCountsAsFailed(t *testing.T) {
	f := newFixture(t)
	expect := func(failed int, cause string) {
		t.Helper()
		var health struct {
			Clients struct {
				Failed int
				Error  string
			}
		}
		response := serve(f.participant.Handler(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/lockstep/health", http.NoBody))
		must(t, json.Unmarshal(response.Body.Bytes(), &health))
		if got := health.Clients; got.Failed != failed || !strings.Contains(got.Error, cause) {
			t.Fatalf("the probe gets %+v, want %d failures with %q", got, failed, cause)
		}
	}
	f.want(pay, strings.Replace(card("declined", 100, ""), goodCard, declinedCard, 1), 422, "declined")
	f.want(pay, wallet("waits"), 202, "")
	f.losing(map[string]loss{"cheap start": notSent})
	f.want(pay, card("second", 100, ""), 200, "")
	f.gateway.Channels["wechat"] = overLimit{f.gateway.Channels["wechat"]}
	f.want(pay, wallet("large"), 422, "channel_unavailable")
	expect(0, "")

	f.losing(map[string]loss{"cheap start": notSent, "dear start": notSent})
	f.want(pay, card("none", 100, ""), 422, "channel_unavailable")
	expect(1, "422: no channel could take a card payment; channel cheap")
	f.losing(map[string]loss{"cheap capture": requestLost, "dear capture": requestLost, "dear refund": requestLost})
	f.want(pay, card("capture", 100, ""), 202, "")
	expect(2, "202: channel")
	f.want(on("second", "refunds"), `{"refund_no":"a","amount":1}`, 202, "")
	expect(3, "202: channel dear")
}

// overLimit is a channel that works, but cannot take this order.
type overLimit struct{ channel.Channel }

func (overLimit) Start(context.Context, channel.Order) (channel.Result, error) {
	return channel.Result{State: channel.Unavailable, Code: "RULE_LIMIT", OrderSpecific: true}, nil
}

// unreachable is a channel that refuses connections.
type unreachable struct{ channel.Channel }

func (unreachable) Connect(context.Context) error { return errors.New("refused") }

func TestTheProbeFailsOnlyIfAMethodHasNoChannelLeft(t *testing.T) {
	f := newFixture(t)
	for _, step := range []struct{ cut, want string }{
		{"cheap", "<nil>"},
		{"dear", "no card channel can be reached; channel cheap: refused\nno card channel can be reached; channel dear: refused"},
	} {
		f.gateway.Channels[step.cut] = unreachable{f.gateway.Channels[step.cut]}
		_, err := f.gateway.ProbeChannels(t.Context())
		equal(t, "without "+step.cut, fmt.Sprint(err), step.want)
	}
}
