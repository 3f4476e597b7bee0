package invoke

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestACallThatOnlyResolvesIsNeverSent(t *testing.T) {
	participant := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the call was sent") }))
	defer participant.Close()
	for _, failure := range []error{nil, errors.New("the slots' owners are not known yet")} {
		v := New(Config{Resolve: func(c *engine.Call) (*engine.Call, error) { return c, failure }})
		results := make(chan engine.CallResult, 1)
		v.Start(&engine.Call{URL: participant.URL, Op: txn.OpTry, Timeout: time.Second, OnlyResolve: true}, func(r engine.CallResult) { results <- r })
		if r := <-results; r.Unsent != (failure != nil) || (r.Outcome == txn.Deferred) != (failure == nil) {
			t.Errorf("with the failure %v: %+v", failure, r)
		}
		v.Close()
	}
}
