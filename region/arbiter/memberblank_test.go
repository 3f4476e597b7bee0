package arbiter

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

func TestABlankMemberVotesOnlyUnderANewID(t *testing.T) {
	members, running := make([]Member, 3), make([]*Running, 3)
	var peers []string
	for i := range members {
		members[i] = Member{Name: string(rune('a' + i)), Dir: t.TempDir(), Client: freeAddr(t), Peer: freeAddr(t), TickMillis: 50, Survive: true}
		peers = append(peers, members[i].Name+"="+members[i].Peer)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	start := func(limit time.Duration, which ...int) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		var all errgroup.Group
		for _, i := range which {
			members[i].Cluster = peers
			all.Go(func() (err error) {
				if running[i], err = Start(ctx, members[i]); err == nil {
					t.Cleanup(running[i].Close)
				}
				return err
			})
		}
		return all.Wait()
	}
	wipe := func(i int) {
		running[i].Close()
		must(os.RemoveAll(filepath.Join(members[i].Dir, "arbiter")))
	}
	mustWait := func(why string, which ...int) {
		t.Helper()
		if err := start(2*time.Second, which...); err == nil || !strings.Contains(err.Error(), "cannot start yet") {
			t.Fatalf("%s: %v", why, err)
		}
	}
	must(start(time.Minute, 0, 1, 2))
	cli, old := client(t, members[2].Client), running[0].etcd.Server.MemberID()
	wipe(0)
	mustWait("without a roster", 0)
	if running[2].etcd.Server.Cluster().Member(old) == nil {
		t.Fatal("it was removed without a roster")
	}
	_, err := cli.Put(t.Context(), "/tenant"+rosterKey, `{"phase":"on"}`)
	must(err)
	must(start(time.Minute, 0))
	if voters, err := New(cli, nil).Voters(t.Context()); err != nil || len(voters) != 3 || running[0].etcd.Server.MemberID() == old {
		t.Fatalf("the voters are %v, or it has its old id: %v", voters, err)
	}
	wipe(0)
	wipe(1)
	mustWait("without a majority", 0, 1)
	running[2].Close()
	mustWait("two blank members must not form a cluster", 0, 1)
}
