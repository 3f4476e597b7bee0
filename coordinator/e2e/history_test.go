package e2e

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestACompactedOrderMovesWithoutHistoryAndIsNotChargedAgain(t *testing.T) {
	t.Parallel()
	dir, flags := t.TempDir(), map[string][]string{}
	for _, region := range regionNames {
		flags[region] = []string{"--embedded", "--data-dir", t.TempDir(), "--keep-finished", "2s", "--keep-outcomes", "2s", "--keep-entries", "2s", "--drift-scan", "off"}
	}
	address := func(region string) string { return "sqlite:" + filepath.Join(dir, region) }
	a := activeShopsOn(t, deployOn(t, regionNames, nil, flags, nil, func(*deployment) {}), func(region string) []string { return []string{"--db", address(region)} })
	name := a.accounts.moving[0]
	a.openAll(1000, 10, name)
	paid := a.east.final("POST", "/v1/payments", purchase("1", name, name, 100, 1), 200, "Idempotency-Key", "k")
	for _, region := range regionNames {
		db, _, err := sqldb.Open(t.Context(), filepath.Join(address(region), "merchant.db"))
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Minute, region+" has compacted all four accounts", func() bool {
			var left, checkpoints int
			err := db.QueryRow("SELECT (SELECT count(*) FROM lockstep_entry) + (SELECT count(*) FROM lockstep_touched), (SELECT count(*) FROM lockstep_checkpoint)").Scan(&left, &checkpoints)
			if err != nil {
				t.Fatal(err)
			}
			return left == 0 && checkpoints == 4
		})
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := a.lockstep("region", "status", "--context", a.file); !strings.Contains(out, "history in east: ") {
		t.Errorf("the status omits the compaction: %v\n%s", err, out)
	}

	a.west.kill()
	a.west.restart()
	a.succeed("region", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(name)), "--max-lag", "5m")
	if status, release := a.east.raw("GET", fmt.Sprintf("/lockstep/released?slot=%d&epoch=200", slot.Of(name)), ""); status != 200 || strings.Contains(release, "order/") {
		t.Errorf("the release must not list orders: %d %s", status, release)
	}
	if again := a.west.final("POST", "/v1/payments", purchase("1", name, name, 100, 1), 200, "Idempotency-Key", "k"); again.Gid != paid.Gid {
		t.Errorf("the retry is another transaction: %+v", again)
	}
	a.west.final("POST", "/v1/payments", purchase("2", name, name, 100, 1), 409, "Idempotency-Key", "k")
	a.west.final("POST", "/v1/payments/"+paid.ID+"/refunds", m{"refund_no": "a", "amount": 60}, 200)
	eventually(t, time.Minute, "both regions have one payment and one refund", func() bool {
		east, west := a.east.money(), a.west.money()
		return east.Buyer.Spent == 100 && east.Merchant.Refunded == 60 && len(east.Faults) == 0 && reflect.DeepEqual(east, west)
	})

	a.coord["west"].kill()
	eventually(t, time.Minute, "east stops compacting while west is down", func() bool {
		out, _ := a.lockstep("region", "status", "--context", a.file) // It also reports that west is down.
		return strings.Contains(out, "history in east: compaction is paused: region west does not answer")
	})
}
