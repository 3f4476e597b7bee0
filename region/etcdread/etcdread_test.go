package etcdread_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/etcdread"
)

func TestEachReadsMoreThanFitsInOneResponse(t *testing.T) {
	t.Parallel()
	_, address := arbitertest.Start(t)
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, MaxCallSendMsgSize: 4096, MaxCallRecvMsgSize: 4096})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cli.Close() }()
	var want, got []string
	for i := range 20 {
		want = append(want, fmt.Sprintf("/a/%02d", i))
	}
	for _, key := range append([]string{"/a", "/b"}, want...) {
		if _, err := cli.Put(t.Context(), key, strings.Repeat("x", 1000)); err != nil {
			t.Fatal(err)
		}
	}
	err = etcdread.Each(t.Context(), cli, "/a/", func(kv *mvccpb.KeyValue) error { got = append(got, string(kv.Key)); return nil })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}
