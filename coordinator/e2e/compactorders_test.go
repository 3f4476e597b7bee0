package e2e

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestAnOrderThatItsHomeHasLostIsRepairedFromTheReplica(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	address := func(region string) string { return "sqlite:" + filepath.Join(dir, region) }
	a := newActiveShops(t, func(region string) []string { return []string{"--db", address(region)} })
	inEast := a.accounts.moving[0]
	a.openAll(1000, 10, inEast)
	a.east.final("POST", "/v1/payments", purchase("1", inEast, inEast, 100, 1), 200, "Idempotency-Key", "k")
	a.counted(100, 0, 1, 1)

	db, _, err := sqldb.Open(t.Context(), filepath.Join(address("east"), "merchant.db"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("DELETE FROM shop_account WHERE kind = 'order'; DELETE FROM lockstep_entry WHERE account LIKE 'order/%'")
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	for round := 1; ; round++ { // The entry can be restored only after the state.
		a.succeed("drift", "run", "--settle", "0s") // By default, a scan leaves out a payment of the last second.
		applied, applyErr := a.lockstep("drift", "apply", "--context", a.file)
		verified, err := a.lockstep("drift", "verify", "--settle", "0s", "--context", a.file)
		if err == nil {
			break
		}
		if round == 3 {
			t.Fatalf("apply: %v\n%s\nverify: %v\n%s", applyErr, applied, err, verified)
		}
	}
	a.west.final("POST", "/v1/payments", purchase("1", inEast, inEast, 100, 1), 200, "Idempotency-Key", "k")
	a.west.final("POST", "/v1/payments", purchase("2", inEast, inEast, 100, 1), 409, "Idempotency-Key", "k")
	a.counted(100, 0, 1, 1)
}
