package etcdstore_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestCheckFormatFindsOtherLayouts(t *testing.T) {
	etcd, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := etcd.Close(); err != nil {
			t.Fatal(err)
		}
	}()
	cli := etcd.Client()
	_, err = cli.Put(t.Context(), etcdstore.Prefix+"slot/0000", "{}")
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]error{
		"/lockstep/1/x": nil, "/lockstep/notes": nil, "/lockstep-arbiter/2/x": nil,
		"/lockstep/2/x": format.ErrNewer, "/lockstep/10/x": format.ErrNewer, "/lockstep/9/x": format.ErrNewer,
		"/lockstep/1.1/x": format.ErrMarker, "/lockstep/2b/x": format.ErrMarker,
	} {
		_, err := cli.Put(t.Context(), key, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := etcdstore.New(cli, nil).CheckFormat(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", key, err, want)
		}
		_, err = cli.Delete(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
	}
}
