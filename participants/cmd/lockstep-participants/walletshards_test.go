package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheAssignmentOfDatabasesIsEnforced(t *testing.T) {
	t.Parallel()
	file := func() string { return "sqlite:" + filepath.Join(t.TempDir(), "w.db") }
	a, b, other, single, empty := file(), file(), file(), file(), file()
	open := func(addresses ...string) error {
		w, err := openWalletService(t.Context(), addresses, "", noLog)
		if err != nil {
			return err
		}
		return w.Close()
	}
	if code := run(t.Context(), []string{"migrate", "wallet", "--db", a, "--db", b}, io.Discard, t.Output()); code != 0 {
		t.Fatalf("migrate exited with %d", code)
	}
	foreign, twice := file(), file()
	noError(t, open(file(), foreign))
	noError(t, open(single))
	for want, addresses := range map[string][]string{
		"listed as number 0 of 2, but was created as number 1 of 2": {b, a},
		"listed as number 0 of 3, but was created as number 0 of 2": {a, b, empty},
		"this is database 1 of 2":                                   {b},
		"database 1 is empty, but database 0":                       {a, empty},
		"databases 0 and 1 were created in different lists":         {a, foreign},
		"listed twice under different names":                        {twice, strings.Replace(twice, "w.db", "./w.db", 1)},
		"database 0 is empty, but database 1":                       {other, b},
		"a participant's only database":                             {single, empty},
	} {
		if err := open(addresses...); !errors.Is(err, barrier.ErrAssignment) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	noError(t, open(a, b))
	noError(t, open(empty)) // The refusals left it untouched.
}

func TestWalletsOnTwoDatabases(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := openShardedWallets(t.Context(), []string{"sqlite:" + dir + "/0.db", "sqlite:" + dir + "/1.db"}, "", noLog)
	noError(t, err)
	t.Cleanup(func() { noError(t, s.Close()) })
	p := &place{t: t, http: s.handler()}
	want := [2]int64{}
	for i := range 8 {
		id := fmt.Sprint("user", i)
		p.must("POST", "/accounts", map[string]any{"id": id, "balance": 100})
		// A client's try has no account header, and its gid may be in the other database.
		payload, query := map[string]any{"account": id, "amount": 1}, "?gid=g&trans_type=tcc&branch_id="+id+"&op="
		p.must("POST", "/wallet/pay/try"+query+"try", payload)
		want[slot.ShardOf(slot.Of(id), 2)]++
	}
	for i, holds := range want {
		w, err := s.At(i)
		noError(t, err)
		state, err := w.book.State(t.Context(), w.barrier.DB())
		if err != nil || holds == 0 || state.Open != holds || state.Balance["CNY"] != 100*holds {
			t.Errorf("database %d has %+v (%v), want %d accounts with one hold each", i, state, err, holds)
		}
	}
	if total := p.state(); total.Open != 8 || total.Balance["CNY"] != 800 || total.Frozen["CNY"] != 8 {
		t.Errorf("the totals are %+v", total)
	}
	p.must("GET", slot.DatabasePath(1, 2)+"/lockstep/state", nil)
	for _, path := range []string{"/lockstep/state", slot.DatabasePath(1, 3) + "/lockstep/state", "/query-prepared?gid=g&trans_type=msg&branch_id=00&op=msg"} {
		if status, body := p.do("GET", path, nil); status != http.StatusInternalServerError {
			t.Errorf("%s: %d %s, want 500", path, status, body)
		}
	}
}
