package witness

import (
	"context"
	"fmt"
	"os"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file notices a copy of an etcd whose original may still serve.
//
// A copy has the arbiter's turn if the original was idle or cut off from the arbiter. If the original's coordinators do not answer
// either, only its location tells it from a restart. An original that has stopped in order needs a new turn to serve again,
// so its data may move.

const movedCause = "its etcd is a copy of one that was in use, and the original may still serve"

// movedWhileServing reports whether the etcd was last used at another location, by a coordinator that has not stopped in order.
func (l *local) movedWhileServing(location string) bool {
	return l.Location != "" && location != "" && l.Location != location && !l.Stopped
}

// LocationOfDirectory names an embedded etcd. A restart or a new mount point keeps the name, and a copy of the files changes it.
func LocationOfDirectory(dir string) (string, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return "", err
	}
	return fmt.Sprint("inode ", info.Sys().(*syscall.Stat_t).Ino), nil
}

// LocationOfCluster names an external etcd. A change of members keeps the name, and a snapshot on other members changes it.
func LocationOfCluster(ctx context.Context, etcd clientv3.KV) (string, error) {
	got, err := etcd.Get(ctx, localKey, clientv3.WithCountOnly())
	if err != nil {
		return "", fmt.Errorf("read the id of the etcd cluster: %w", err)
	}
	return fmt.Sprintf("cluster %x", got.Header.ClusterId), nil
}

// NoteStopped records that the etcd's last coordinator has stopped. The next turn removes that record.
func (g *Guard) NoteStopped(ctx context.Context) error {
	l, rev, err := readLocal(ctx, g.Etcd)
	if err != nil {
		return err
	}
	l.Stopped = true
	_, err = writeLocal(ctx, g.Etcd, l, rev)
	return err
}

// movedTable has the operators' confirmations, under the keys of refusalTable.
const movedTable = "stores-moved"

// IsMoved reports whether the stores are current, and are refused only because their original may still serve.
func (r *Refusal) IsMoved() bool { return r.Cause == movedCause }

// ConfirmMoved tells a refused coordinator that the original of its etcd has stopped. All other checks of its stores still apply.
// The order names one run of one process, so it admits no further copy.
func ConfirmMoved(ctx context.Context, a *arbiter.Arbiter, r Refused) error {
	_, err := a.Put(ctx, movedTable, arbiter.Row{Key: r.Member, Value: []byte(r.Region)})
	return err
}

func (g *Guard) acceptMoveOnOrder(ctx context.Context, member string) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	order, err := g.Arbiter.Get(ctx, movedTable, member)
	if err != nil || order.Rev == 0 {
		return err
	}
	if err := g.NoteStopped(ctx); err != nil {
		return err
	}
	g.Log.Warn("an operator has confirmed that the original of this etcd has stopped")
	return g.Arbiter.Delete(ctx, movedTable, member, order.Rev)
}

// HasServedAt reports whether an etcd took its last turn at a location, and has not been restored or refused since. It needs no arbiter.
func HasServedAt(ctx context.Context, etcd clientv3.KV, location string) (bool, error) {
	l, _, err := readLocal(ctx, etcd)
	return l.Location == location && l.Mark == "" && l.Restored == "", err
}
