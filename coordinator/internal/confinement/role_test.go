package confinement

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// regionalRole may read only the mark.
type regionalRole struct {
	clientv3.KV
	mark string
}

func (r regionalRole) Get(_ context.Context, key string, _ ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	switch {
	case key != markKey:
		return nil, rpctypes.ErrPermissionDenied
	case r.mark == "":
		return &clientv3.GetResponse{}, nil
	}
	return &clientv3.GetResponse{Kvs: []*mvccpb.KeyValue{{Value: []byte(r.mark)}}}, nil
}

func TestOnlyAnOriginalSingleRegionStartsWithoutAccessToTheState(t *testing.T) {
	for name, c := range map[string]struct {
		mark             string
		isSingle, starts bool
	}{
		"never restored":                  {"", true, true},
		"restored in place":               {`{"in_place":true}`, true, true},
		"a copy":                          {`{"copy":true}`, true, false},
		"the backup of a confined region": {`{}`, true, false},
		"a region with an arbiter":        {"", false, false},
	} {
		etcd := regionalRole{mark: c.mark}
		m := &Member{Etcd: etcd, Store: arbiter.New(&clientv3.Client{KV: etcd}, nil), IsSingleRegion: c.isSingle}
		if err := m.Enter(t.Context(), false); (err == nil) != c.starts {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func (regionalRole) Put(context.Context, string, string, ...clientv3.OpOption) (*clientv3.PutResponse, error) {
	return &clientv3.PutResponse{}, nil
}

func TestTheBackupOfACopyThatNeverStartedIsACopy(t *testing.T) {
	mark := Mark{InPlace: true}
	if err := mark.WriteRestored(t.Context(), regionalRole{mark: `{"copy":true}`}); err != nil || mark.InPlace || !mark.IsCopy {
		t.Errorf("got %+v, %v", mark, err)
	}
}
