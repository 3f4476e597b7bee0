package main

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

func TestTxShowExplainsAnAbortAndAWait(t *testing.T) {
	const refused = "url:lockstep://points/redeem/try return failed: "
	misspelled := admin.Branch{ID: "b", Op: "try", Status: "pending", URL: "lockstep://pionts/redeem/try", LastError: "no participant of that name"}
	for want, tx := range map[string]admin.Transaction{
		"the participant refused the call to lockstep://points/redeem/try: below_min":       {Reason: refused + `{"dtm_result":"FAILURE","message":"below_min"}`},
		`the participant refused the call to lockstep://points/redeem/try: {"clipped`:       {Reason: refused + `{"clipped`},
		"its calls failed more often than its retry limit of 2 allows; last error":          {Reason: "RetryCount is greater than RetryLimit, RetryLimit: 2; last error"},
		"it was not decided within the default timeout":                                     {Reason: "Timeout after 0 seconds"},
		`the try of branch b cannot be sent, because no participant "pionts" is registered`: {Branches: []admin.Branch{misspelled}},
		"": {Reason: "changed my mind"},
	} {
		var out strings.Builder
		if err := (&target{}).show(&env{out: &out}, &tx); err != nil {
			t.Fatal(err)
		}
		_, got, _ := strings.Cut(out.String(), "\nexplanation")
		if got, _, _ = strings.Cut(got, "\n"); strings.TrimSpace(got) != want || !strings.Contains(out.String(), tx.Reason) {
			t.Errorf("want the stored reason and the explanation %q:\n%s", want, &out)
		}
	}
}
