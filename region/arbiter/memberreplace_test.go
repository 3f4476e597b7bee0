package arbiter

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// lostRegion is an arbiter of five members, of which the first two have stopped and lost their disks.
type lostRegion struct {
	*testing.T
	ctx     context.Context
	members [5]Member
	running [5]*Running
	oldIDs  [2]uint64
	cli     *clientv3.Client
}

func loseRegion(t *testing.T) *lostRegion {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r := &lostRegion{T: t, ctx: ctx}
	peers := make([]string, len(r.members))
	for i := range r.members {
		r.members[i] = Member{Name: string(rune('a' + i)), Dir: t.TempDir(), Client: freeAddr(t), Peer: freeAddr(t), Cluster: peers, Survive: true}
		peers[i] = r.members[i].Name + "=" + r.members[i].Peer
	}
	r.start(0, 1, 2, 3, 4)
	r.cli = client(t, r.members[4].Client)
	r.eventually(func() error { _, err := r.cli.Put(ctx, rosterKey, `{"phase":"on"}`); return err })
	for i := range r.oldIDs {
		r.oldIDs[i] = uint64(r.running[i].etcd.Server.MemberID())
		r.running[i].Close()
		if err := os.RemoveAll(filepath.Join(r.members[i].Dir, "arbiter")); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func (r *lostRegion) start(which ...int) {
	r.Helper()
	var all errgroup.Group
	for _, i := range which {
		all.Go(func() (err error) {
			if r.running[i], err = Start(r.ctx, r.members[i]); err == nil {
				r.Cleanup(r.running[i].Close)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		r.Fatal(err)
	}
}

// eventually repeats a request, because etcd refuses changes during an election and for five seconds after a start.
func (r *lostRegion) eventually(request func() error) {
	r.Helper()
	for err := request(); err != nil; err = request() {
		if !delay.Wait(r.ctx, 100*time.Millisecond) {
			r.Error(err)
			return
		}
	}
}

// removeOldID returns once every surviving member has applied the removal.
func (r *lostRegion) removeOldID(i int) {
	r.eventually(func() error { _, err := r.cli.MemberRemove(r.ctx, r.oldIDs[i]); return err })
	for _, survivor := range r.running[2:] {
		r.eventually(func() error { return survivor.CheckMajority(r.ctx) })
	}
}

// beforeJoin is a log that calls a function when its member has read the list of members, and is about to start etcd.
type beforeJoin func()

func (f beforeJoin) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(`"this member joins"`)) {
		f()
	}
	return len(line), nil
}

func TestTwoBlankMembersOfFiveBothVoteAgain(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*lostRegion){
		"together after a crash of both": func(r *lostRegion) {
			r.removeOldID(0)
			r.removeOldID(1)
			r.eventually(func() error {
				_, err := r.cli.MemberAddAsLearner(r.ctx, []string{"http://" + r.members[1].Peer})
				return err
			})
			r.start(0, 1)
		},
		"one removes its id while the other joins": func(r *lostRegion) {
			r.members[0].Log = slog.New(slog.NewTextHandler(beforeJoin(sync.OnceFunc(func() { r.removeOldID(1) })), nil))
			r.start(0)
			r.start(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := loseRegion(t)
			restart(r)
			if voters, err := New(r.cli, nil).Voters(r.ctx); err != nil || len(voters) != 5 {
				t.Fatalf("the voters are %v: %v", voters, err)
			}
			r.running[2].Close()
			r.running[3].Close()
			r.eventually(func() error { return r.running[0].CheckMajority(r.ctx) })
		})
	}
}

func TestABlankMemberDoesNotJoinMembersThatItsConfigurationLacks(t *testing.T) {
	t.Parallel()
	n := &newcomer{own: "http://a", others: []string{"http://b", "http://c"}}
	if _, err := n.findSelf([]*pb.Member{{PeerURLs: []string{"http://b"}}, {PeerURLs: []string{"http://x"}}}); err == nil {
		t.Error("it accepted an unknown member")
	}
}
