//go:build servers && infra

package dbtest

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAJournalOnMySQLIsSplitOverTwoServers(t *testing.T) {
	t.Parallel()
	servers, dir := []database{startMySQL(t), startMySQL(t)}, t.TempDir()
	lockstep, _ := programs(t)
	gid := func(name string, shard int) string {
		for slot.ShardOf(slot.Of(name), 2) != shard {
			name += "x"
		}
		return name
	}
	old := startCoordinator(t, dir, servers[0].url("owner"))
	old.commit(gid("old", 0), servers[0])
	old.commit(gid("old", 1), servers[0])
	servers[0].sql("CREATE DATABASE pay1", "GRANT ALL ON pay1.* TO owner", "GRANT SELECT, INSERT, UPDATE, DELETE ON pay1.* TO app")
	urls := func(user string) []string { return []string{servers[1].url(user), servers[0].url(user) + "1"} }
	split := func(code int, user string) string {
		return run(t, code, lockstep, "journal", "split", "--from", servers[0].url(user), "--to", urls("owner")[0], "--to", urls("owner")[1])
	}
	wantText(t, split(1, "owner"), "a coordinator is using the journal")
	old.Kill()
	wantText(t, split(1, "app"), "requires its owner")
	wantText(t, split(0, "owner"), "the journal is split")
	servers[0].sql("DROP DATABASE pay1", "CREATE DATABASE pay1")
	wantText(t, split(0, "owner"), "the journal is split")
	servers[0].sql("REVOKE DELETE ON pay1.* FROM app")
	_, err := journal.OpenAll(t.Context(), urls("app"), nil)
	if wantText(t, fmt.Sprint(err), "cannot delete from"); strings.Contains(fmt.Sprint(err), "unavailable") {
		t.Errorf("a missing privilege counts as an outage: %v", err)
	}
	servers[0].sql("GRANT DELETE ON pay1.* TO app")

	c := startCoordinatorWith(t, dir, "--journal-databases="+strings.Join(urls("app"), ","))
	listed := run(t, 0, lockstep, "tx", "list", "--admin-addr", c.admin)
	wantText(t, listed, gid("old", 0)+" ")
	wantText(t, listed, gid("old", 1)+" ")
	run(t, 0, lockstep, "journal", "check", "--admin-addr", c.admin)
	j, err := journal.OpenAll(t.Context(), urls("app"), nil)
	must(t, err)
	from, err := j.Reach(t.Context(), 0, math.MaxInt64, 2)
	if must(t, errors.Join(err, j.Close())); from == 0 {
		t.Error("the two rows have no finish time")
	}

	servers[0].makeReadOnly()
	attempt := 0
	eventually(t, "the read-only database's slots are refused", func() bool {
		attempt++
		status, text := c.tcc("prepare", gid(fmt.Sprint("refused", attempt), 1))
		return status == http.StatusServiceUnavailable && strings.Contains(text, "journal database 1")
	})
	c.commit(gid("new", 0), servers[1])

	c.Kill()
	for _, name := range []string{"pay2", "pay3"} {
		servers[1].sql("CREATE DATABASE "+name, "GRANT ALL ON "+name+".* TO owner")
	}
	j, err = journal.OpenAll(t.Context(), []string{servers[1].url("owner") + "2", servers[1].url("owner") + "3"}, nil)
	must(t, err)
	replacement, err := j.FindReplacement(t.Context(), 7)
	must(t, err)
	must(t, errors.Join(replacement.Prepare(t.Context()), replacement.Complete(t.Context())))
	id, err := j.Identity(t.Context())
	if must(t, errors.Join(err, j.Close())); id.ID != replacement.ID() {
		t.Errorf("the replacements have the identity %+v, want %d", id, replacement.ID())
	}
}
