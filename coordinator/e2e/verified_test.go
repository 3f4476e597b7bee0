package e2e

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// alterSQLite runs a statement in a database that is in use, and returns the one text that it selects, if any.
func alterSQLite(t *testing.T, file, statement string) (selected string) {
	t.Helper()
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(20000)")
	noError(t, err)
	if err = db.QueryRowContext(t.Context(), statement).Scan(&selected); errors.Is(err, sql.ErrNoRows) && !strings.Contains(statement, "RETURNING") {
		err = nil
	}
	noError(t, errors.Join(err, db.Close()))
	return selected
}

func (p *paymentRegions) balancesOf(region string) string {
	return filepath.Join(p.databaseOf(region), "merchant.db")
}

// keepPaying sends payments through west until the test ends or stop is called. Every tenth is from another buyer.
func (p *paymentRegions) keepPaying(other string) (stop func()) {
	done := make(chan struct{})
	var paying sync.WaitGroup
	paying.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-time.After(200 * time.Millisecond):
			case <-done:
				return
			}
			buyer := map[bool]string{false: p.buyer, true: other}[n%10 == 0]
			paying.Go(func() {
				body := fmt.Sprintf(`{"merchant":%q,"order_no":"flow-%d","buyer":%q,"amount":1,"items":[{"sku":%[1]q,"n":1}]}`, p.merchant, n, buyer)
				response, err := (&http.Client{Timeout: 2 * time.Second}).Post(p.west.base+"/v1/payments", "application/json", strings.NewReader(body))
				if err == nil {
					err = response.Body.Close()
				}
				if err != nil && buyer != other {
					p.t.Log(err)
				}
			})
		}
	})
	stop = sync.OnceFunc(func() { close(done); paying.Wait() })
	p.t.Cleanup(stop)
	return stop
}

func TestStatusFollowsWhatClientsExperienceAndWhatIsVerified(t *testing.T) {
	t.Parallel()
	flags := func() []string { return []string{"--embedded", "--data-dir", t.TempDir(), "--drift-scan-interval=1s"} }
	p := newPaymentRegions(t, deployOn(t, regionNames, nil, map[string][]string{"east": flags(), "west": flags()}, nil, func(*deployment) {}))
	for _, buyer := range []string{"tenth", "idle"} {
		p.east.final("POST", "/accounts", m{"kind": "buyer", "id": buyer, "balance": 987654}, 204)
	}
	p.payIn("east", "early", 77)
	stop := p.keepPaying("tenth")
	p.awaitOutput("region status --check", true, "verified up to: 20", "loop over balances of payments")

	for _, region := range p.names {
		alterSQLite(t, p.balancesOf(region), "CREATE TRIGGER fails BEFORE INSERT ON lockstep_entry WHEN new.account LIKE '%tenth%' BEGIN SELECT raise(ABORT, 'a fault that no check knows'); END")
	}
	p.awaitOutput("region status --check", false, "failed or stalled in the last 30s", "requests of clients to payments in west")
	// The first failures are near the threshold, so the path can look healthy once more.
	p.awaitOutput("region status", true, "CRITICAL")
	p.awaitOutput("region verify", false, "failed or stalled")
	for _, region := range p.names {
		alterSQLite(t, p.balancesOf(region), "DROP TRIGGER fails")
	}

	// These rows were verified long ago, and no operator scans.
	posting := alterSQLite(t, p.balancesOf("west"), "DELETE FROM lockstep_entry WHERE amount = 77 AND account LIKE 'buyer%' RETURNING gid")
	record := alterSQLite(t, filepath.Join(p.coord["west"].dataDir(), "journal.db"),
		"DELETE FROM lockstep_journal WHERE id = (SELECT min(id) FROM lockstep_journal WHERE CAST(gid AS text) LIKE '%payments-%') RETURNING CAST(gid AS text)")
	alterSQLite(t, p.balancesOf("east"), "UPDATE shop_account SET state = replace(state, '987654', '987655') WHERE id = 'buyer:{idle}' RETURNING id")
	p.awaitOutput("drift list --output json", true, posting, record, "987655")
	stop()

	// Without traffic, only a probe can find this.
	alterSQLite(t, p.balancesOf("east"), "CREATE TRIGGER read_only BEFORE UPDATE ON lockstep_store BEGIN SELECT raise(ABORT, 'read-only'); END")
	p.awaitOutput("region status --check", false, "participant payments in east is failing", "cannot write to its database")
	p.wantUnavailable("east", "GET", "/readyz", nil)
}

func TestTheSurvivorIsScannedUntilTheFailedRegionHasRecovered(t *testing.T) {
	t.Parallel()
	flags := func() []string { return []string{"--embedded", "--data-dir", t.TempDir(), "--drift-scan-interval=1s"} }
	p := newPaymentRegions(t, deployOn(t, regionNames, nil, map[string][]string{"east": flags(), "west": flags()}, nil, func(*deployment) {}))
	p.payIn("east", "before", 100)
	p.awaitSpent(100)
	p.awaitReplicated("east")
	p.lose("east")
	p.failOver("east", "west", "--at-risk", "allow", "--slots", "0-1023")
	p.awaitOutput("region status", true, "until east has recovered, only the other regions are scanned")

	unverifiedFrom := time.Now()
	p.payIn("west", "after", 77)
	p.awaitSpent(177, "west")
	const change = "UPDATE lockstep_entry SET amount = %d WHERE amount = %d AND account LIKE 'buyer%%' RETURNING gid"
	p.awaitOutput("drift list --output json", true, alterSQLite(t, p.balancesOf("west"), fmt.Sprintf(change, 78, 77)))
	var status struct {
		Drift struct {
			VerifiedMillis int64 `json:"verified_ms"`
		}
	}
	noError(t, json.Unmarshal([]byte(p.coord["west"].get("/v1/control/status")), &status))
	if verified := time.UnixMilli(status.Drift.VerifiedMillis); verified.After(unverifiedFrom) {
		t.Errorf("transactions until %v count as verified without east", verified)
	}

	alterSQLite(t, p.balancesOf("west"), fmt.Sprintf(change, 77, 78))
	p.bringBack("east")
	p.recoverRegion(0, "", "east")
}
