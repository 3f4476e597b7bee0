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
	var journals []string
	for _, region := range regionNames {
		data := t.TempDir()
		journals = append(journals, filepath.Join(data, "journal.db"))
		flags[region] = []string{"--embedded", "--data-dir", data, "--keep-finished", "2s", "--keep-outcomes", "2s", "--keep-entries", "2s", "--drift-scan", "off"}
	}
	address := func(region string) string { return "sqlite:" + filepath.Join(dir, region) }
	a := activeShopsOn(t, deployOn(t, regionNames, nil, flags, nil, func(*deployment) {}), func(region string) []string { return []string{"--db", address(region)} })
	name, idle := a.accounts.moving[0], a.accounts.staying[1]
	a.openAll(1000, 10, idle, name)
	paid := a.east.final("POST", "/v1/payments", purchase("1", name, name, 100, 1), 200, "Idempotency-Key", "k")
	for _, region := range regionNames {
		db, _, err := sqldb.Open(t.Context(), filepath.Join(address(region), "merchant.db"))
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Minute, region+" has compacted all seven accounts", func() bool {
			var left, checkpoints int
			err := db.QueryRow("SELECT (SELECT count(*) FROM lockstep_entry) + (SELECT count(*) FROM lockstep_touched), (SELECT count(*) FROM lockstep_checkpoint WHERE id NOT LIKE '% %')").Scan(&left, &checkpoints)
			if err != nil {
				t.Fatal(err)
			}
			return left == 0 && checkpoints == 7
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

	// The slot of the other accounts has been idle for so long that its last event is gone.
	for _, journal := range journals {
		db, _, err := sqldb.Open(t.Context(), "sqlite:"+journal)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Minute, "the journal has trimmed the idle slot", func() bool {
			var rows int
			return db.QueryRow("SELECT count(*) FROM lockstep_journal WHERE slot = ?", slot.Of(idle)).Scan(&rows) == nil && rows == 0
		})
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
	a.coord["east"].kill()
	eventually(t, time.Minute, "west stops compacting while east is down", func() bool {
		out, _ := a.lockstep("region", "status", "--context", a.file) // It also reports that east is down.
		return strings.Contains(out, "history in west: compaction is paused: participant payments: region east does not answer")
	})
	a.failOverEast("allow", strconv.Itoa(slot.Of(idle)))
	a.west.final("POST", "/v1/payments", purchase("3", idle, idle, 100, 1), 200)
	a.coord["east"].restart()
	eventually(t, time.Minute, "east takes its slot back", func() bool {
		_, err := a.lockstep("region", "handover", "--from", "west", "--to", "east", "--slots", strconv.Itoa(slot.Of(idle)), "--max-lag", "5m", "--context", a.file)
		return err == nil
	})
	a.east.final("POST", "/v1/payments", purchase("4", idle, idle, 100, 1), 200)
	eventually(t, time.Minute, "both regions have all payments", func() bool { return a.east.money().Buyer.Spent == 300 && a.west.money().Buyer.Spent == 300 })
}
