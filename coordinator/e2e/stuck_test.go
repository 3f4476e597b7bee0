package e2e

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

func TestStatusListsAHalfPostedTransactionUntilItEnds(t *testing.T) {
	t.Parallel()
	flags := func() []string { return []string{"--embedded", "--data-dir", t.TempDir(), "--drift-scan-interval=1s"} }
	d := deployOn(t, regionNames, nil, map[string][]string{"east": flags(), "west": flags()}, nil, func(*deployment) {})
	var repaired atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/confirm" && !repaired.Load() {
			http.Error(w, "a constraint fails", http.StatusInternalServerError)
		}
	}))
	defer service.Close()
	d.awaitOutput("region status --check", true, "verified up to: 20")
	payer := d.accounts.staying[1]
	tx := client.Tx{Gid: "{" + payer + "}half", Branches: []client.Branch{
		walletBranch("pay", "pay", payer, 1),
		{ID: "credit", Try: service.URL + "/try", Confirm: service.URL + "/confirm", Cancel: service.URL + "/cancel"},
	}}
	_, err := d.coord["east"].client().Execute(t.Context(), tx, client.Decided)
	noError(t, err)
	decided := time.Now()
	d.awaitOutput("region status --check", false, tx.Gid+" is stuck in east", "the confirm of branch credit", "a constraint fails", "next: lockstep tx end ")

	d.coord["east"].cli("tx", "stop", tx.Gid)
	d.awaitOutput("region status --check", false, tx.Gid+" is stopped in east", "the confirm of branch credit")
	var status struct {
		Drift struct {
			VerifiedMillis int64 `json:"verified_ms"`
			FinishedMillis int64 `json:"finished_ms"`
		}
	}
	eventually(t, time.Minute, "the scanner has passed the transaction", func() bool {
		noError(t, json.Unmarshal([]byte(d.coord["west"].get("/v1/control/status")), &status))
		return status.Drift.FinishedMillis > decided.Add(5*time.Second).UnixMilli()
	})
	if verified := time.UnixMilli(status.Drift.VerifiedMillis); verified.After(decided) {
		t.Errorf("verified up to %v, although the decision of %v is half posted", verified, decided)
	}

	repaired.Store(true)
	d.coord["east"].cli("tx", "retry", tx.Gid)
	d.awaitOutput("region status --check", true)
}
