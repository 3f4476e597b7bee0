package dev

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

const stockTopology = "../../../chaos/cmd/lockstep-chaos/testdata/stock/topology.yaml"

func TestDevRefusesOnlyUnknownKeys(t *testing.T) {
	_, err := loadServices("../../../participants/sidecar/topology.yaml")
	noError(t, err)
	file := filepath.Join(t.TempDir(), "topology.yaml")
	noError(t, os.WriteFile(file, []byte("participant: {command: [x], ready: /, account_field: a, placment: shared}"), 0o600))
	if _, err := loadServices(file); err == nil || !strings.Contains(err.Error(), `line 1: unknown key "placment"`) {
		t.Errorf("a misspelled key: %v", err)
	}
}

func TestDevRefusesAWrongDatabase(t *testing.T) {
	t.Chdir(t.TempDir())
	for flags, want := range map[string]string{
		"sqlite:a":                       "write east=sqlite:FILE",
		"north=sqlite:a":                 "none of east, west",
		"east=sqlite:a\neast=sqlite:b":   "exactly one",
		"east=sqlite:a\nwest=sqlite:./a": "the same address",
		"cards.west=sqlite:b":            "has used another database",
	} {
		d := dev{Config: Config{DB: flags}, services: []service{{Name: "cards"}}, state: devState{Databases: map[string]devDatabase{"cards.west": {}}}}
		if err := d.chooseDatabases(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", flags, err)
		}
	}
}

func TestDevKeepsATeamsDataUnlessAskedToEraseIt(t *testing.T) {
	t.Parallel()
	lockstep := program(t)
	d, dir := new(dev), filepath.Join(t.TempDir(), "dev")
	_, stop := startDev(t, d, Config{Lockstep: lockstep, Dir: dir, Topology: stockTopology, DB: "east=sqlite:" + filepath.Join(t.TempDir(), "own.db")})
	stop = sync.OnceFunc(stop)
	defer stop()
	query := func(region, statement string) (value string) {
		t.Helper()
		address, _ := d.database(d.services[0], region)
		db, _, err := sqldb.Open(t.Context(), address)
		noError(t, err)
		noError(t, errors.Join(db.QueryRowContext(t.Context(), statement).Scan(&value), db.Close()))
		return value
	}
	for _, region := range devRegions {
		query(region, "INSERT INTO warehouse VALUES (2) RETURNING id")
		query(region, "UPDATE Stock SET note = 'unlisted' RETURNING note")
	}
	if _, err := Ask(t.Context(), dir, Request{Region: "east", EraseDisks: true}); err == nil || !strings.Contains(err.Error(), "did not create") {
		t.Fatalf("erasing the team's database: %v", err)
	}
	query("east", "INSERT INTO Stock VALUES (2, 8, 1, 'C8', NULL) RETURNING item")
	noError(t, d.adopt(t.Context()))
	requests := []Request{{Region: "east", AtRisk: "allow"}, {Region: "east", Return: true}, {Region: "west", AtRisk: "allow", EraseDisks: true}}
	for _, request := range requests {
		_, err := Ask(t.Context(), dir, request)
		noError(t, err)
	}
	_, err := Ask(t.Context(), dir, Request{Region: "west", Return: true})
	noError(t, err)
	r := &carelessRun{t: t, lockstep: lockstep, dir: dir}
	if status, err := r.operate("region", "status"); !regexp.MustCompile("SQL in west rejects the rows of 1 accounts.*warehouse.* with id = 2").MatchString(status) {
		t.Fatalf("the status of a region that lacks a parent: %s, %v", status, err)
	}
	query("west", "INSERT INTO warehouse VALUES (2) RETURNING id")
	r.await("the waiting row is written", func() string {
		return query("west", "SELECT iif(count(*) = 1, '', 'it is missing') FROM Stock WHERE code = 'C8'")
	})
	stop()
	for region, want := range map[string]string{"east": "C7 unlisted 2,C8 2", "west": "C7 2,C8 2"} {
		if got := query(region, "SELECT group_concat(concat_ws(' ', code, note, (SELECT count(*) FROM warehouse)) ORDER BY code) FROM Stock"); got != want {
			t.Errorf("%s has %q, want %q", region, got, want)
		}
	}
}
