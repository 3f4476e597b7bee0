package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// nameInEast returns a name whose home is east, in one of two databases.
func nameInEast(database int) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("n", i); slot.Of(name)%2 == 0 && slot.ShardOf(slot.Of(name), 2) == database {
			return name
		}
	}
}

// listed returns the ids of all payments, read in pages of three.
func (s *shop) listed(filter string) (ids []string) {
	for after := ""; ; {
		var page struct{ Payments []struct{ ID string } }
		status, text := s.raw("GET", "/v1/payments?limit=3"+filter+after, "")
		if err := json.Unmarshal([]byte(text), &page); err != nil || status != 200 || len(page.Payments) > 3 {
			s.t.Fatal(status, text, err)
		}
		if len(page.Payments) == 0 {
			return ids
		}
		for _, p := range page.Payments {
			ids = append(ids, p.ID)
			after = "&after=" + p.ID
		}
	}
}

func TestPaymentsOnTwoDatabases(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir := func(region string, database int) string { return filepath.Join(root, fmt.Sprint(region, database)) }
	a := newActiveShops(t, func(region string) []string {
		return []string{"--db", "sqlite:" + dir(region, 0), "--db", "sqlite:" + dir(region, 1)}
	})
	names := []string{nameInEast(0), nameInEast(1)}
	a.openAll(10_000, 100, names...)
	// The first buyer pays everything, so neither database balances alone.
	payAll := func(s *shop, count int) (ids []string) {
		for i := range count {
			ids = append(ids, s.final("POST", "/v1/payments", purchase(fmt.Sprint(i), names[0], names[i%2], 100, 1), 200, "Idempotency-Key", fmt.Sprint("k", i)).ID)
		}
		return slices.Sorted(slices.Values(ids))
	}
	paid := payAll(a.east, 8)
	a.counted(800, 0, 8, 8)
	if all, second := a.west.listed(""), a.west.listed("&merchant="+names[1]); !slices.Equal(all, paid) || len(second) != 4 {
		t.Fatalf("listed %v, and %v at one merchant; want %v", all, second, paid)
	}

	location := filepath.Join(root, "backup")
	databases := []string{"--participant-db", "payments.0=sqlite:" + dir("east", 0) + "/merchant.db", "--participant-db", "payments.1=sqlite:" + dir("east", 1) + "/merchant.db"}
	runCLI(t, 0, "participant-payments.1.dump", a.backupArgs("create", location, "east", databases...)...)
	transfers := a.pay(1)
	transfers.payMore(5)
	transfers.end(time.Minute, nil) // The wallet's database in the backup now lacks commits, so the catch-up must wait for its recovery.

	a.killRegion("east")
	a.east.kill()
	a.failOverEast("allow", "0-1023")
	payAll(a.west, 10) // Eight of them are repeats.
	for _, id := range paid {
		a.west.final("POST", "/v1/payments/"+id+"/refunds", m{"refund_no": "r", "amount": 10}, 200)
	}

	a.wipe("east")
	for database := range 2 {
		noError(t, os.RemoveAll(dir("east", database)))
		noError(t, os.Mkdir(dir("east", database), 0o700))
	}
	runCLI(t, 0, "region recover", a.backupArgs("restore", location, "east", databases...)...)
	a.east.restart()
	a.revive("east")
	a.succeed("region", "settle", "--from", "east", "--confirm-region", "east", "--why", "test")
	a.region(0, "region east is current", "catch-up", "east", "--wait", "1m")
	a.succeed("region", "failback", "--from", "west", "--to", "east", "--slots", fmt.Sprint(slot.Of(names[0]), ",", slot.Of(names[1])), "--max-lag", "5m")
	a.succeed("drift", "verify") // East's Kafka was wiped too, and the catch-up has published its events again.
	payAll(a.east, 10)
	a.counted(1000, 80, 10, 10)

	// A credit without a debit, in the second database, is equal in both regions. Only the invariants find it.
	account := "merchant:{" + names[1] + "}"
	state := persist(t, time.Minute, func(ctx context.Context) (client.State, error) {
		const income = "lockstep://payments/merchant/income/"
		return a.coord["west"].client().Execute(ctx, client.Tx{Gid: "unbalanced", Branches: []client.Branch{{
			ID: "1", Account: account, Try: income + "try", Confirm: income + "confirm", Cancel: income + "cancel", Payload: fmt.Appendf(nil, `{"account":%q,"amount":7}`, account),
		}}}, client.Settled)
	})
	if !state.Committed() {
		t.Fatal(state)
	}
	eventually(t, time.Minute, "drift reports the unbalanced credit", func() bool {
		out, err := a.lockstep("drift", "verify", "--context", a.file)
		return err != nil && strings.Contains(out, "merchants exceeds that of buyers by at least 7")
	})
}
