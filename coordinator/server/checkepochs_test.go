package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
)

// branchAt is a branch in JSON whose operations are below base.
func branchAt(base, payload string) string {
	return fmt.Sprintf(`{"id":"b","try_url":"%[1]s/try","confirm_url":"%[1]s/confirm","cancel_url":"%[1]s/cancel","payload":%s}`, base, payload)
}

func (p *process) plainCaller() jsonCaller {
	return jsonCaller{t: p.t, client: web(p.t, nil), base: "http://" + p.addr.HTTP}
}

func TestOneRegionPassesOnlyTheFencesOfAConformanceCheck(t *testing.T) {
	t.Parallel()
	c := serve(t).plainCaller()
	for fence, want := range map[int]string{1: "PHASE_COMMITTED", 2: "PHASE_COMMITTED", 3: "PHASE_COMMITTED", 101: "PHASE_ABORTING"} {
		participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for _, header := range []string{"Lockstep-Epoch", "Lockstep-Account-Epoch"} {
				if epoch, err := strconv.Atoi(r.Header.Get(header)); err != nil || epoch > fence {
					t.Errorf("epoch %d raises the fence %d: %v", epoch, fence, err)
				} else if epoch < fence {
					http.Error(w, `{"dtm_result":"STALE"}`, http.StatusPreconditionFailed)
					return
				}
			}
		}))
		t.Cleanup(participant.Close)
		options := `"wait":"WAIT_FINISHED"`
		if want == "PHASE_ABORTING" {
			options = `"options":{"timeout_ms":300}`
		}
		if got := c.call("Execute", `{`+options+`,"branches":[`+branchAt(participant.URL, "{}")+`]}`); got.Phase != want {
			t.Errorf("fence %d: %s", fence, got.body)
		}
	}
}
