package invoke

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestNativeSuccessIsExplicit(t *testing.T) {
	strict, lenient := newInvoker(t, Config{}), newInvoker(t, Config{DTMAnswers: true})
	for body, want := range map[string]struct{ native, dtm txn.Outcome }{
		`{"dtm_result":"ERROR"}`:                            {txn.Unknown, txn.Done},
		`{"dtm_result":false}`:                              {txn.Unknown, txn.Done},
		`{"dtm_result":"SUCCESS","message":"CARD_FAILURE"}`: {txn.Done, txn.Refused},
		`{"dtm_result":"FAILURE","message":"ONGOING"}`:      {txn.Refused, txn.Ongoing},
		"\n<!doctype html><title>Sign in</title>":           {txn.Unknown, txn.Done},
		`{"dtm_result":"ERROR","m":"`:                       {txn.Unknown, txn.Done},
		`ok`:                                                {txn.Done, txn.Done},
		`FAILURE`:                                           {txn.Refused, txn.Refused},
	} {
		participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			if _, err := fmt.Fprint(w, body); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(participant.Close)
		dtm, native := callTo(participant.URL), callTo(participant.URL)
		native.Native = true
		got := [3]txn.Outcome{one(t, strict, native).Outcome, one(t, strict, dtm).Outcome, one(t, lenient, native).Outcome}
		if got != [3]txn.Outcome{want.native, want.dtm, want.dtm} {
			t.Errorf("%s: native, DTM and --dtm-answers give %v", body, got)
		}
	}
}
