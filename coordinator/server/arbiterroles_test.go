package server

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestTheArbiterAppliesCertificateRoles(t *testing.T) {
	t.Parallel()
	ca, dir, ctx, expiry := newAuthority(t, "CA"), t.TempDir(), t.Context(), time.Now().Add(time.Hour)
	m := arbiter.Member{Name: "a", Dir: dir, Client: arbitertest.FreeAddr(t), Peer: arbitertest.FreeAddr(t), CA: ca.writeCA(dir, "ca"),
		StrictAccess: true, MemberNames: []string{"member"}}
	m.Cluster = []string{"a=" + m.Peer}
	m.Cert, m.Key = ca.write(dir, "member", ca.named("member", "admin", expiry))
	running, err := arbiter.Start(ctx, m)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()

	for unit, want := range map[string][2]codes.Code{"operator": {}, "Viewer": {codes.OK, codes.PermissionDenied}, "application": {codes.PermissionDenied}} {
		cert, key := ca.write(dir, unit, ca.named("somebody", unit, expiry))
		cli, err := etcdstore.Connect(ctx, etcdstore.Cluster{Endpoints: []string{m.Client}, CAFile: m.CA, CertFile: cert, KeyFile: key})
		if status.Code(err) != want[0] {
			t.Errorf("%s reads: %v", unit, err)
		}
		if err != nil {
			continue
		}
		put := clientv3.OpPut("key", "value")
		for i, write := range []clientv3.Op{put, clientv3.OpDelete("key"), clientv3.OpTxn(nil, nil, []clientv3.Op{clientv3.OpTxn(nil, []clientv3.Op{put}, nil)})} {
			if _, err := cli.Do(ctx, write); status.Code(err) != want[1] {
				t.Errorf("%s, write %d: %v", unit, i, err)
			}
		}
		_, readErr := cli.Txn(ctx).Then(clientv3.OpGet("key")).Commit()
		_, listErr := cli.MemberList(ctx)
		if err := errors.Join(readErr, listErr, cli.Close()); err != nil {
			t.Errorf("%s reads: %v", unit, err)
		}
	}

	t.Run("every method", func(t *testing.T) { testEveryArbiterMethod(t, ca, m.Client) })

	viewer := web(t, ca.client(ca.named("", "viewer", expiry)))
	if code, _, _ := ask(t, viewer, "POST", "https://"+m.Client+"/v3/kv/put", "", `{"key":"YQ==","value":"YQ=="}`); code != http.StatusNotFound {
		t.Errorf("the JSON gateway answers %d", code)
	}
	if response, err := viewer.Get("https://" + m.Peer + "/members"); err == nil {
		t.Error("the members' port admits a viewer", response.Body.Close())
	}
	for _, caFile := range []string{"", m.CA} {
		eventually(t, "the error names the missing certificate", func() bool {
			brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			_, err := etcdstore.Connect(brief, etcdstore.Cluster{Endpoints: []string{m.Client}, CAFile: caFile})
			return errors.Is(err, etcdstore.ErrCertificate)
		})
	}
}
