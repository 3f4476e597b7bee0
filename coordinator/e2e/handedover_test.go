package e2e

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testproxy"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// stallFirstCall returns a proxy that never answers the first request which contains a text.
func stallFirstCall(t *testing.T, target, text string) (address string, hasStalled *atomic.Bool) {
	to, err := url.Parse(target)
	noError(t, err)
	hasStalled = &atomic.Bool{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		switch {
		case err != nil:
			http.Error(w, err.Error(), http.StatusBadGateway)
		case bytes.Contains(append([]byte(r.URL.RawQuery), body...), []byte(text)) && !hasStalled.Swap(true):
			<-t.Context().Done()
		default:
			r.Body = io.NopCloser(bytes.NewReader(body))
			testproxy.Buffered(httputil.NewSingleHostReverseProxy(to)).ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, hasStalled
}

func TestAPromotedAccountHasTheDebitsOfASlotThatWasHandedOverBefore(t *testing.T) {
	t.Parallel()
	const name = "not-applied-yet"
	d := newDeployment(t)
	proxy, hasStalled := stallFirstCall(t, d.wallet["west"], name)
	if out, err := d.lockstep("participant", "set", "wallet", "--context", d.file, "--endpoint", "east="+d.wallet["east"]+",west="+proxy, "--account-field", "account"); err != nil {
		t.Fatal(out, err)
	}
	d.reconfigure("--request-timeout=5m") // The stalled call must not fail, because that would block its account.
	moving, payer, payee := d.accounts.moving[0], d.accounts.staying[1], d.accounts.staying[2]
	east := d.coord["east"].client()
	persist(t, 30*time.Second, func(ctx context.Context) (client.State, error) {
		return east.Execute(ctx, d.payment(name, moving, payer, payee, 100), client.Settled)
	})
	eventually(t, 30*time.Second, "west has begun to apply the payment", hasStalled.Load)

	d.region(0, "", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(moving)), "--max-lag", "30s")
	d.killRegion("east")
	d.region(0, "", "failover", "--from", "east", "--to", "west", "--confirm-region", "east", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	if paid, received := deposit-d.money("west", payer), d.money("west", payee)-deposit; paid != 100 || received != 100 {
		t.Errorf("in their new home, the payer has paid %d and the payee has received %d, want 100", paid, received)
	}
}
