package invoke

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func messageTo(url string) *engine.Call {
	c := callTo(url)
	c.Native, c.Message, c.Op, c.OpWord = true, true, txn.OpAction, txn.OpAction.String()
	return c
}

func TestOnlyANativeMessageIsDeliveredByAnySuccess(t *testing.T) {
	strict, lenient := newInvoker(t, Config{}), newInvoker(t, Config{DTMAnswers: true})
	for status, isDelivered := range map[int]bool{200: false, 201: true, 202: true, 204: true, 299: true, 300: false, 400: false} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			if _, err := fmt.Fprint(w, `{"echo":"CARD_FAILURE"}`); err != nil && status != http.StatusNoContent {
				t.Error(err)
			}
		}))
		t.Cleanup(receiver.Close)
		if got := one(t, strict, messageTo(receiver.URL)); (got.Outcome == txn.Done) != isDelivered {
			t.Errorf("status %d gives %v: %s", status, got.Outcome, got.Text)
		}
		optedOut := messageTo(receiver.URL)
		optedOut.IgnoreBody = true
		if got := one(t, strict, optedOut); (got.Outcome == txn.Done) != (status < 300) {
			t.Errorf("with ignore_body, status %d gives %v: %s", status, got.Outcome, got.Text)
		}
		dtm, confirm := messageTo(receiver.URL), messageTo(receiver.URL)
		dtm.Native, confirm.Message, confirm.Op = false, false, txn.OpConfirm
		dtm.IgnoreBody, confirm.IgnoreBody = true, true
		for name, got := range map[string]engine.CallResult{
			"DTM's message": one(t, strict, dtm), "a confirm": one(t, strict, confirm), "--dtm-answers": one(t, lenient, messageTo(receiver.URL)),
		} {
			if got.Outcome == txn.Done {
				t.Errorf("%s succeeds with status %d", name, status)
			}
		}
	}
}

func TestWhichStatusesRejectANativeMessage(t *testing.T) {
	strict, lenient := newInvoker(t, Config{}), newInvoker(t, Config{DTMAnswers: true})
	for status, want := range map[int]bool{400: true, 410: true, 413: true, 415: true, 422: true, 401: false, 404: false, 409: false, 429: false, 503: false} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(receiver.Close)
		if got := one(t, strict, messageTo(receiver.URL)); got.Rejected != want || got.Outcome == txn.Done {
			t.Errorf("status %d gives %v, rejected: %t", status, got.Outcome, got.Rejected)
		}
		dtm := messageTo(receiver.URL)
		dtm.Native = false
		if one(t, strict, dtm).Rejected || one(t, lenient, messageTo(receiver.URL)).Rejected {
			t.Errorf("status %d rejects a message under DTM's rules", status)
		}
	}
}

func TestANativeMessageCarriesAnIdempotencyKey(t *testing.T) {
	v, keys := newInvoker(t, Config{}), make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { keys <- r.Header.Get("Idempotency-Key") }))
	t.Cleanup(receiver.Close)
	keyOf := func(change func(*engine.Call)) string {
		c := messageTo(receiver.URL)
		c.Gid, c.Branch = "{zoë}order-7", "mail"
		change(c)
		one(t, v, c)
		return <-keys
	}
	const released = "8b798a4d-5495-5def-a692-1573935340ba"
	for name, c := range map[string]struct {
		change func(*engine.Call)
		want   string
	}{
		"the first delivery":  {func(*engine.Call) {}, released},
		"after a failover":    {func(c *engine.Call) { c.Attempt, c.Epoch = 3, 202 }, released},
		"the client's header": {func(c *engine.Call) { c.Headers = map[string]string{"idempotency-key": "mine"} }, "mine"},
		"DTM's message":       {func(c *engine.Call) { c.Native = false }, ""},
		"a confirm":           {func(c *engine.Call) { c.Message, c.Op = false, txn.OpConfirm }, ""},
	} {
		if got := keyOf(c.change); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	for name, change := range map[string]func(*engine.Call){
		"another message":   func(c *engine.Call) { c.Branch = "sms" },
		"another gid":       func(c *engine.Call) { c.Gid = "{zoë}order-8" },
		"the same in a row": func(c *engine.Call) { c.Gid, c.Branch = "{zoë}order-7m", "ail" },
	} {
		if got := keyOf(change); got == released || got == "" {
			t.Errorf("%s has the key %q", name, got)
		}
	}
}
