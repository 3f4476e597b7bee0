package e2e

import (
	"context"
	"database/sql"
	"errors"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// plainParticipant serves a branch that has no replicas and no Settler. Until healthy is set, it fails the operation that the payload names.
// effects lists the operations that have taken effect for a gid.
func plainParticipant(t *testing.T, healthy *atomic.Bool) (url string, effects func(gid string) string) {
	db, err := barrier.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "plain.db"))
	if err != nil {
		t.Fatal(err)
	}
	_, createErr := db.ExecContext(t.Context(), "CREATE TABLE effect (gid text, branch text, op text)")
	b, err := barrier.New(db, barrier.SQLite, barrier.Options{})
	if err := errors.Join(createErr, err, barrier.MigrateSchema(t.Context(), db, barrier.SQLite, "")); err != nil {
		t.Fatal(err)
	}
	op := func(ctx context.Context, tx *sql.Tx, call *barrier.Call, failing string) error {
		if call.Op == failing && !healthy.Load() {
			return errors.New("not yet")
		}
		_, err := tx.ExecContext(ctx, "INSERT INTO effect VALUES (?, ?, ?)", call.Gid, call.BranchID, call.Op)
		return err
	}
	p := branch.New(b, branch.Options{})
	branch.HandleTCC(p, "book", branch.TCC[string]{Try: op, Confirm: op, Cancel: op})
	server := httptest.NewServer(p.Handler())
	t.Cleanup(func() {
		server.Close()
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return server.URL, func(gid string) (all string) {
		const query = "SELECT coalesce(group_concat(op || ' ' || branch, ', ' ORDER BY branch, rowid), '') FROM effect WHERE gid = ?"
		if err := db.QueryRowContext(t.Context(), query, gid).Scan(&all); err != nil {
			t.Fatal(err)
		}
		return all
	}
}

// West decides three of east's transactions without their records: by a confirmed branch, by the arbiter, and by an operator.
func TestRebuiltTransactionsEndAtAPinnedParticipant(t *testing.T) {
	t.Parallel()
	var healthy atomic.Bool
	eastURL, inEast := plainParticipant(t, &healthy)
	westURL, inWest := plainParticipant(t, &healthy)
	d := newDeployment(t)
	if out, err := d.lockstep("participant", "set", "seats", "--context", d.file, "--placement", "pinned", "--endpoint", "east="+eastURL+",west="+westURL); err != nil {
		t.Fatal(err, out)
	}
	d.level(time.Minute)
	east, west := d.accounts.staying[1], d.accounts.west[1]
	book := func(id, account, failing string) client.Branch {
		const url = "lockstep://seats/book/"
		return client.Branch{ID: id, Try: url + "try", Confirm: url + "confirm", Cancel: url + "cancel", Account: account, Payload: []byte(strconv.Quote(failing))}
	}
	cases := []struct {
		name, failing, before, after string
		durability                   client.Durability
	}{
		{"proven", "confirm", "try a, confirm a, try b", "try a, confirm a, try b, confirm b; try c, confirm c", client.Regional},
		{"global", "try", "try a", "try a, cancel a; ", client.Global},
		{"resolved", "try", "try a", "try a, confirm a, try b, confirm b; try c, confirm c", client.Regional},
	}
	gid := func(name string) string { return "{" + east + "}" + name }
	d.broker["east"].kill()
	eastClient, westClient := d.coord["east"].client(), d.coord["west"].client()
	for _, c := range cases {
		tx := client.Tx{Gid: gid(c.name), Options: client.Options{Durability: c.durability, Timeout: time.Hour},
			Branches: []client.Branch{book("a", west, ""), book("b", west, c.failing), book("c", east, c.failing)}}
		persist(t, time.Minute, func(ctx context.Context) (client.State, error) { return eastClient.Execute(ctx, tx, client.Accepted) })
		eventually(t, time.Minute, c.name+" reaches west", func() bool { return inWest(tx.Gid) == c.before })
	}
	d.killRegion("east")
	failover := d.failover("east", "west", "--at-risk", "block", "--fenced-by", "power", "--slots", strconv.Itoa(slot.Of(east)))
	if code := failover.ended(2 * time.Minute); code != 0 && !strings.Contains(failover.text(), "the slots have moved") {
		t.Fatalf("exit %d:\n%s", code, failover.text())
	}
	awaitAll := func(what string, reached func(client.State) bool) {
		for _, c := range cases {
			eventually(t, time.Minute, c.name+" "+what, func() bool {
				s, err := westClient.Get(t.Context(), gid(c.name))
				return err == nil && reached(s)
			})
		}
	}
	eventually(t, time.Minute, "the undecided transaction is in doubt", func() bool {
		out, err := d.lockstep("tx", "list", "--in-doubt", "--admin-addr", d.coord["west"].addr.Admin)
		return err == nil && strings.Contains(out, gid("resolved"))
	})
	if out, err := d.lockstep("tx", "resolve", gid("resolved"), "--commit", "--reason", "test", "--admin-addr", d.coord["west"].addr.Admin); err != nil {
		t.Fatal(err, out)
	}
	awaitAll("is decided", func(s client.State) bool { return s.Committed() || s.Aborted() })

	healthy.Store(true)
	d.revive("east")
	if n := d.settle(2 * time.Minute); n != 0 {
		t.Errorf("%d transactions needed an operator", n)
	}
	for _, c := range cases {
		if got := inWest(gid(c.name)) + "; " + inEast(gid(c.name)); got != c.after {
			t.Errorf("%s: %q, want %q", c.name, got, c.after)
		}
	}
	awaitAll("finishes", client.State.Ended)
}
