package channel_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/alipay"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
)

// interceptor sees a request before forward passes it to the simulator.
type interceptor func(r *http.Request, body []byte, forward func() wire.Response) wire.Response

// proxy returns an address that leads to the account "main" through intercept.
func (f *fixture) proxy(intercept interceptor) string {
	target, err := url.Parse(f.settings()["address"])
	f.ok(err)
	client := wire.NewClient()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, readErr := io.ReadAll(r.Body)
		resp := intercept(r, body, func() wire.Response {
			resp, err := client.Call(r.Context(), r.Method, "http://"+target.Host+r.URL.RequestURI(), r.Header, string(body))
			if err != nil {
				f.Error(err)
			}
			return resp
		})
		resp.Header.Del("Content-Length")
		maps.Copy(w.Header(), resp.Header)
		w.WriteHeader(resp.Status)
		if _, err := io.Copy(w, bytes.NewReader(resp.Body)); err != nil || readErr != nil {
			f.Log(err, readErr)
		}
	}))
	f.Cleanup(server.Close)
	f.Cleanup(client.Close)
	return server.URL + target.Path
}

func TestAnUnverifiedRefusalIsAnUnknownOutcome(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		f.sim.SetFaults("main", simulator.Faults{Down: true})
		through := func(damage func(*wire.Response)) (channel.Result, error) {
			return f.with("address", f.proxy(func(_ *http.Request, _ []byte, forward func() wire.Response) wire.Response {
				resp := forward()
				damage(&resp)
				return resp
			})).Start(f.Context(), f.order("o1"))
		}
		f.want(channel.Unavailable)(through(func(*wire.Response) {}))
		f.unknown(through(func(r *wire.Response) { r.Body = bytes.Replace(r.Body, []byte("refused"), []byte("changed"), 1) }))
		f.unknown(through(func(r *wire.Response) { r.Status = http.StatusInternalServerError }))
		f.unknown(through(func(r *wire.Response) { r.Body = append(r.Body, bytes.Repeat([]byte(" "), wire.MessageMax)...) }))
	})
}

func TestAResponseForAnotherOrderIsRefused(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		f.pay(f.order("paid"))
		first := make(chan wire.Response, 1)
		replaying := f.with("address", f.proxy(func(_ *http.Request, _ []byte, forward func() wire.Response) wire.Response {
			if len(first) > 0 {
				return <-first
			}
			resp := forward()
			first <- resp
			return resp
		}))
		f.want(channel.Paid)(replaying.Query(f.Context(), f.order("paid")))
		f.unknown(replaying.Query(f.Context(), f.order("unpaid")))
	})
}

func TestALostResponseIsNotErrNotSent(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		f.sim.SetFaults("main", simulator.Faults{LoseResponses: 1})
		f.unknown(f.east.Start(f.Context(), f.order("o1")))
		if state := f.state("o1"); state != channel.AwaitingPayer {
			f.Errorf("the order is %s", state)
		}
	})
}

func TestTheSimulatorVerifiesRequests(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		r, err := f.with("address", f.proxy(func(r *http.Request, _ []byte, forward func() wire.Response) wire.Response {
			r.URL.RawQuery += "&added=1"
			return forward()
		})).Start(f.Context(), f.order("o1"))
		if f.state("o1") != channel.Absent || r.Code != "isv.invalid-signature" && r.Code != "SIGN_ERROR" {
			f.Errorf("got %+v, %v", r, err)
		}
	})
}

func TestCallbacks(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		f.refuse.Store(1)
		paid := f.pay(f.order("o1"))
		for range 2 { // the first delivery is not acknowledged
			c := f.callback()
			if notice, err := f.west.Callback(c.header, c.body); err != nil || notice != (channel.Notice{OrderID: "o1", Result: paid}) {
				f.Fatalf("got %+v, %v; want %+v", notice, err, paid)
			}
			changed := strings.NewReplacer("19.99", "99.99", "EV-", "XX-").Replace(string(c.body))
			if _, err := f.west.Callback(c.header, []byte(changed)); err == nil || !strings.Contains(err.Error(), "signature") {
				f.Errorf("a changed callback: %v", err)
			}
			for _, key := range []string{"merchant_id", "app_id"} {
				if _, err := f.with(key, "42").Callback(c.header, c.body); err == nil || !strings.Contains(err.Error(), "another account") {
					f.Errorf("a callback for another %s: %v", key, err)
				}
			}
		}
	})
}

func TestAScannedOrderCanBeClosedAndAnExpiredOneCannotBePaid(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		o := f.order("scanned")
		resp, err := http.Get(f.start(o).PayURL)
		f.ok(err)
		f.ok(resp.Body.Close())
		f.want(channel.AwaitingPayer)(f.east.Query(f.Context(), o))
		for range 2 {
			f.want(channel.Closed)(f.east.Close(f.Context(), o))
			f.want(channel.Closed)(f.east.Query(f.Context(), o))
		}
		f.want(channel.Absent)(f.east.Query(f.Context(), f.order("unknown")))

		payURL := f.start(f.order("expired")).PayURL
		f.elapsed.Add(int64(time.Hour))
		if err := f.sim.Pay(f.Context(), payURL); err == nil || f.state("expired") != channel.Closed {
			f.Errorf("paying an expired order: %v", err)
		}
	})
}

func TestAlipayReturnsAPaymentThatRacesWithClose(t *testing.T) {
	forKinds(t, []channel.Kind{channel.Alipay}, func(f *fixture) {
		o := f.order("o1")
		payURL := f.start(o).PayURL
		f.want(channel.Absent)(f.east.Query(f.Context(), o))
		racing := f.with("address", f.proxy(func(r *http.Request, _ []byte, forward func() wire.Response) wire.Response {
			if r.URL.Query().Get("method") == "alipay.trade.cancel" {
				if err := f.sim.Pay(f.Context(), payURL); err != nil {
					f.Error(err)
				}
			}
			return forward()
		}))
		for _, r := range []channel.Result{
			f.want(channel.Closed)(racing.Close(f.Context(), o)),
			f.want(channel.Closed)(f.east.Close(f.Context(), o)),
			f.want(channel.Closed)(f.east.Query(f.Context(), o)),
		} {
			if r.Code != alipay.CodeRefundedByCancel {
				f.Errorf("got %+v", r)
			}
		}
	})
}

func TestAnUnreachableGatewayIsErrNotSent(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		untrusted := httptest.NewTLSServer(http.NotFoundHandler())
		defer untrusted.Close()
		if _, err := f.with("address", untrusted.URL).Start(f.Context(), f.order("o1")); !errors.Is(err, channel.ErrNotSent) {
			f.Errorf("got %v", err)
		}
	})
}

func TestAnUnsignedRefusalEndsOnlyAnOrderWhoseCodeWasNeverShown(t *testing.T) {
	forKinds(t, wallets, func(f *fixture) {
		o := f.order("shown")
		f.pay(o)
		stranger := f.with("app_id", "42", "merchant_id", "42")
		f.want(channel.Unavailable)(stranger.Start(f.Context(), f.order("new")))
		f.want(channel.Closed)(stranger.Close(f.Context(), f.abandoned("lost")))
		f.unknown(stranger.Close(f.Context(), o))
		f.unknown(stranger.Refund(f.Context(), channel.Refund{Order: o, ID: "r1", Amount: 1}))
	})
}

func TestWeChatPayIsAskedAboutAnAcceptedRefundByQuery(t *testing.T) {
	forKinds(t, []channel.Kind{channel.WeChat}, func(f *fixture) {
		o, methods := f.order("o1"), make(chan string, 10)
		f.pay(o)
		f.west = f.with("address", f.proxy(func(r *http.Request, _ []byte, forward func() wire.Response) wire.Response {
			methods <- r.Method
			return forward()
		}))
		r := f.want(channel.Refunded)(f.refund(o, "r1", 5))
		if got := <-methods + " " + <-methods; got != "POST GET" || !r.Accepted.Equal(morning) {
			f.Errorf("requests %s; result %+v", got, r)
		}
	})
}

func TestWeChatPayMaySignWithEitherKey(t *testing.T) {
	forKinds(t, []channel.Kind{channel.WeChat}, func(f *fixture) {
		s := f.settings()
		f.unknown(f.with("public_key_id", "NEXT").Start(f.Context(), f.order("o1")))
		both := f.with("public_key_id", "NEXT", "second_public_key_id", s["public_key_id"], "second_public_key_file", s["public_key_file"])
		f.want(channel.AwaitingPayer)(both.Start(f.Context(), f.order("o2")))
	})
}

func TestAlipayGetsTheProductCode(t *testing.T) {
	forKinds(t, []channel.Kind{channel.Alipay}, func(f *fixture) {
		address := f.proxy(func(_ *http.Request, body []byte, forward func() wire.Response) wire.Response {
			if !strings.Contains(string(body), url.QueryEscape(`"product_code":"QR_CODE_OFFLINE"`)) {
				f.Errorf("the request is %s", body)
			}
			return forward()
		})
		f.want(channel.AwaitingPayer)(f.with("address", address, "product_code", "QR_CODE_OFFLINE").Start(f.Context(), f.order("o1")))
	})
}
