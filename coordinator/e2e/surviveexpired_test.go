package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func awaitNoRows(t *testing.T, what, file, rows string) {
	t.Helper()
	db, _, err := sqldb.Open(t.Context(), "sqlite:"+file)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, 40*time.Second, what, func() bool {
		var count int
		return db.QueryRow("SELECT count(*) FROM "+rows).Scan(&count) == nil && count == 0
	})
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestARegionRejoinsAfterItsHistoryHasExpired(t *testing.T) {
	t.Parallel()
	disks, flags := map[string]string{}, map[string][]string{}
	for _, region := range regionNames {
		disks[region] = t.TempDir()
		flags[region] = slices.Concat(surviveFlags, []string{"--embedded", "--data-dir", disks[region], "--keep-finished=2s", "--keep-outcomes=12s", "--keep-entries=12s", "--drift-scan=off"})
	}
	s := survivorOf(t, deployOn(t, regionNames, nil, flags, nil, func(*deployment) {}))
	a := activeShopsOn(t, s.deployment, func(region string) []string {
		return []string{"--db", "sqlite:" + filepath.Join(disks[region], "shop")}
	})
	s.awaitProtected()
	a.succeed("participant", "rm", "wallet") // It cannot copy its history.
	names := []string{a.accounts.staying[0], a.accounts.west[0]}
	a.openAll(1000, 20, names...)
	orders := 0
	pay := func(at *shop) {
		for _, name := range names {
			orders++
			at.final("POST", "/v1/payments", purchase(strconv.Itoa(orders), name, name, 10, 1), 200)
		}
	}
	awaitBooks := func() {
		eventually(t, 30*time.Second, "both regions have each payment once", func() bool {
			east := a.east.money()
			return int(east.Buyer.Spent) == 10*orders && len(east.Faults) == 0 && reflect.DeepEqual(east, a.west.money())
		})
	}
	old := t.TempDir()
	rounds := []string{"its own", "old", "no"}
	for _, kind := range rounds {
		t.Logf("east returns with %s disks", kind)
		pay(a.east)
		awaitBooks()
		s.killRegion("east")
		a.east.kill()
		s.await("west has all slots", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["west"] == slot.Count })
		pay(a.west)
		awaitNoRows(t, "west compacts during the outage", filepath.Join(disks["west"], "shop", "merchant.db"), "lockstep_entry")
		awaitNoRows(t, "west has forgotten east's transactions", filepath.Join(disks["west"], "journal.db"), "lockstep_journal WHERE finish_epoch % 100 = 1")
		var err error
		if kind == "its own" {
			err = os.CopyFS(old, os.DirFS(disks["east"]))
		} else if s.wipe("east"); kind == "old" {
			err = os.CopyFS(disks["east"], os.DirFS(old))
		}
		if err != nil {
			t.Fatal(err)
		}
		s.forgetFailovers("east")
		s.revive("east")
		if kind == "its own" {
			pay(a.west)
			awaitNoRows(t, "west compacts while only east's service is down", filepath.Join(disks["west"], "shop", "merchant.db"), "lockstep_entry")
		}
		a.east.restart()
		pay(a.west)
		s.awaitProtected()
		if isSeeded := strings.Contains(s.coord["east"].log(), "this region is seeded"); isSeeded == (kind == "its own") {
			t.Errorf("seeded: %t", isSeeded)
		}
		a.east.final("POST", "/v1/payments", purchase("1", names[0], names[0], 10, 1), 200) // A repeat must not be charged.
	}
	pay(a.east)
	awaitBooks()
}

// forgetFailovers spares a test the ten minutes before the failback that follows a relapse.
func (s survivor) forgetFailovers(region string) {
	eventually(s.t, 10*time.Second, "the roster is written", func() bool {
		roster, row, err := s.arb.Roster(s.t.Context())
		if err != nil {
			return false
		}
		member := roster.Regions[region]
		member.Failovers = 0
		roster.Regions[region] = member
		if row.Value, err = json.Marshal(roster); err == nil {
			_, err = s.arb.Put(s.t.Context(), row.Table, row.Row)
		}
		return err == nil
	})
}
