package etcdformat

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/format"
)

type failingKV struct {
	clientv3.KV
	err error
}

func (kv failingKV) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return nil, kv.err
}

func TestOnlyARestrictedRoleSkipsTheFormatCheck(t *testing.T) {
	for cause, want := range map[error]error{rpctypes.ErrPermissionDenied: nil, rpctypes.ErrNoLeader: rpctypes.ErrNoLeader} {
		var log strings.Builder
		err := Check(t.Context(), failingKV{err: cause}, format.RegionKeys, "/lockstep/1/", slog.New(slog.NewTextHandler(&log, nil)))
		if warned := strings.Contains(log.String(), "not checked"); !errors.Is(err, want) || warned != (want == nil) {
			t.Errorf("%v: got %v and log %q, want %v", cause, err, log.String(), want)
		}
	}
}
