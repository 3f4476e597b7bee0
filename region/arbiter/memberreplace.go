package arbiter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file gives a member that has lost its log a new id. A majority commits each step, and a new start resumes after any.
//
// Several members may do so at once. Each removes only its own old id, which can no longer vote, so a majority never gets harder
// to reach. etcd admits one learner, so they join one after the other, and the others may be absent from the list meanwhile.

// replacementMethods are those that a member may call at the others, whatever its certificate's role.
var replacementMethods = []string{"/etcdserverpb.KV/Range", "/etcdserverpb.Cluster/MemberList", "/etcdserverpb.Cluster/MemberRemove", "/etcdserverpb.Cluster/MemberAdd"}

// replace removes the member's old id, and adds it as a learner.
func (n *newcomer) replace(ctx context.Context, endpoints []string) (err error) {
	if running, err := n.membersAt(ctx, n.own); err == nil && running != nil {
		return fmt.Errorf("another process is the member at %s", n.own)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*peerTimeout)
	defer cancel()
	cli, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: n.tls, Logger: zap.NewNop()})
	if err != nil {
		return fmt.Errorf("connect to the other members: %w", err)
	}
	defer func() {
		if closed := cli.Close(); !errors.Is(closed, context.Canceled) {
			err = errors.Join(err, closed)
		}
	}()
	if err := requireRosterOn(ctx, cli); err != nil {
		return err
	}
	list, err := cli.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("list the members: %w", err)
	}
	old, err := n.findSelf(list.Members)
	if err != nil || old != 0 && old == n.id {
		return err
	}
	if old != 0 {
		if _, err := cli.MemberRemove(ctx, old); err != nil {
			return fmt.Errorf("remove its old id %x: %w", old, err)
		}
	}
	added, err := cli.MemberAddAsLearner(ctx, []string{n.own})
	if err != nil {
		return fmt.Errorf("add it as a learner: %w", err)
	}
	n.id = added.Member.ID
	n.log.Warn("this member has lost its disk, and joins again as a learner", "id", fmt.Sprintf("%x", n.id))
	return nil
}

// findSelf returns 0 if the member is not listed. It fails if the list has a member that its configuration lacks.
func (n *newcomer) findSelf(members []*pb.Member) (id uint64, _ error) {
	var others []string
	for _, m := range members {
		if slices.Contains(m.PeerURLs, n.own) && (m.Name == "" || m.Name == n.cfg.Name) {
			id = m.ID
		} else {
			others = append(others, m.PeerURLs...)
		}
	}
	isForeign := func(peer string) bool { return !slices.Contains(n.others, peer) }
	if slices.ContainsFunc(others, isForeign) {
		return 0, fmt.Errorf("the other members are %v, but --cluster has %v", others, n.others)
	}
	return id, nil
}

// requireRosterOn reads linearizably. A member does not know the deployments' arbiter-prefix, so it visits each prefix.
func requireRosterOn(ctx context.Context, kv clientv3.KV) error {
	for from := "\x00"; ; {
		next, err := kv.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithLimit(1), clientv3.WithKeysOnly())
		if err != nil {
			return fmt.Errorf("ask a majority for the roster: %w", err)
		}
		if len(next.Kvs) == 0 {
			return errors.New("no deployment has entered --survive region; replace the member by hand")
		}
		prefix, _, isOurs := strings.Cut(string(next.Kvs[0].Key), Prefix)
		if !isOurs {
			from = prefix + "\x00"
			continue
		}
		got, err := kv.Get(ctx, prefix+rosterKey)
		if err != nil {
			return fmt.Errorf("ask a majority for the roster: %w", err)
		}
		for _, row := range got.Kvs {
			if roster, err := decodeRoster(row.Value, got.Header.Revision-row.ModRevision); err != nil || roster.Phase == survival.On {
				return err
			}
		}
		from = clientv3.GetPrefixRangeEnd(prefix + Prefix)
	}
}

// promote returns once the member votes. etcd refuses that until a learner has caught up.
func (n *newcomer) promote(ctx context.Context, e *embed.Etcd) error {
	return n.retry(ctx, "this member does not vote yet", func(ctx context.Context) error {
		if !e.Server.IsLearner() {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		if _, err := e.Server.PromoteMember(ctx, uint64(e.Server.MemberID())); err != nil {
			return err
		}
		return e.Server.LinearizableReadNotify(ctx)
	})
}
