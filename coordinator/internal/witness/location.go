package witness

import (
	"context"
	"fmt"
	"os"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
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
