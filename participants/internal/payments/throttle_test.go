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

func TestAReceiverThatAsksForAPauseGetsIt(t *testing.T) {
	for name, asDate := range map[string]bool{"seconds": false, "date": true} {
		t.Run(name, func(t *testing.T) {
			f := newJoined(t)
			var subscriber, merchant atomic.Int64
			var accepts atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				map[string]*atomic.Int64{"/subscriber": &subscriber, "/merchant": &merchant}[r.URL.Path].Add(1)
				if !accepts.Load() {
					date := time.UnixMilli(f.clockMS.Load()).Add(2 * time.Minute).UTC().Format(http.TimeFormat)
					w.Header().Set("Retry-After", map[bool]string{false: "120", true: date}[asDate])
					w.WriteHeader(http.StatusTooManyRequests)
				}
			}))
			t.Cleanup(server.Close)
			f.configure(fmt.Sprintf(`,"subscribers":{"points":{"url":"%s/subscriber"}}`, server.URL))
			payAndBook := func(from, to int) {
				for i := from; i < to; i++ {
					f.want(pay, card(strconv.Itoa(i), 500, ""), 200, "paid")
				}
				_, err := f.books.BookOnce(t.Context())
				must(t, err)
				f.after(2 * time.Second)
			}
			payAndBook(0, 3)
			f.addMerchant("shop", fmt.Sprintf(`,"notify_url":"%s/merchant"`, server.URL))
			payAndBook(3, 4)
			f.after(100 * time.Second)
			equal(t, "requests during the pause", [2]int64{subscriber.Load(), merchant.Load()}, [2]int64{1, 1})
			accepts.Store(true)
			f.after(30 * time.Second)
			equal(t, "requests after it", [2]int64{subscriber.Load(), merchant.Load()}, [2]int64{5, 2})
		})
	}
}
