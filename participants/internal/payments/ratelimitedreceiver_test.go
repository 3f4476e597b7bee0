package payments

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// limitedReceiver accepts one message every two seconds, up to a total, and answers the others with a status and Retry-After.
func (f *joinedFixture) limitedReceiver(status int, total int64) (url string, accepted *atomic.Int64) {
	var lastWindow atomic.Int64
	accepted = new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if window := f.clockMS.Load() / 2000; lastWindow.Swap(window) != window && accepted.Load() < total {
			accepted.Add(1)
			return
		}
		w.Header().Set("Retry-After", "2")
		w.WriteHeader(status)
	}))
	f.t.Cleanup(server.Close)
	return server.URL, accepted
}

func TestAReceiverWithARateLimitGetsEveryMessage(t *testing.T) {
	for name, c := range map[string]struct {
		status, batchSize int
		accepts           int64
	}{"one batch": {429, 8, 8}, "one batch with 503": {503, 8, 8}, "many batches": {429, 1, 8}, "notices": {429, 0, 8}, "it stops accepting": {429, 8, 1}} {
		t.Run(name, func(t *testing.T) {
			f := newJoined(t)
			url, accepted := f.limitedReceiver(c.status, c.accepts)
			if c.batchSize > 0 {
				f.configure(fmt.Sprintf(`,"notify_retry_seconds":[2],"subscribers":{"points":{"url":%q}}`, url))
			} else {
				f.configure(`,"notify_retry_seconds":[2]`)
				f.addMerchant("shop", fmt.Sprintf(`,"notify_url":%q`, url))
			}
			for i := 1; i <= 8; i++ {
				f.want(pay, card(strconv.Itoa(i), 500, ""), 200, "paid")
				if c.batchSize > 0 && i%c.batchSize == 0 {
					_, err := f.books.BookOnce(t.Context())
					must(t, err)
				}
			}
			for range 12 {
				f.after(2 * time.Second)
			}
			equal(t, "accepted messages", accepted.Load(), c.accepts)
			for range 2 {
				f.after(time.Hour)
			}
			f.wantMetrics(fmt.Sprint(`undelivered_messages{state="abandoned"} `, 8-c.accepts))
		})
	}
}
