//go:build no_k8s

// Command gozero is a go-zero or Kratos service for the discovery tests. It is a module of its own, so that Lockstep does not
// depend on either framework. The build tag leaves out go-zero's Kubernetes client.
//
// It registers itself, finds the coordinator in the same registry, and submits a saga that calls itself through each of its targets.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/dtm-labs/dtm/client/dtmgrpc/dtmgpb"
	kratosetcd "github.com/go-kratos/kratos/contrib/registry/etcd/v2"
	"github.com/go-kratos/kratos/v2"
	kratosgrpc "github.com/go-kratos/kratos/v2/transport/grpc"
	"github.com/zeromicro/go-zero/core/conf"
	"github.com/zeromicro/go-zero/core/discov"
	"github.com/zeromicro/go-zero/zrpc"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

var (
	framework   = flag.String("framework", "go-zero", "go-zero or kratos")
	listen      = flag.String("listen", "", "the service's host:port")
	etcd        = flag.String("etcd", "", "etcd's members, separated by commas")
	name        = flag.String("name", "", "the service's name in etcd")
	coordinator = flag.String("coordinator", "", "the coordinator's name in etcd")

	debited sync.Map // by gid
)

var account = grpc.ServiceDesc{ServiceName: "pay.Account", HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{
	MethodName: "Debit",
	Handler: func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		debited.Store(strings.Join(metadata.ValueFromIncomingContext(ctx, "dtm-gid"), ""), true)
		return &emptypb.Empty{}, decode(&emptypb.Empty{})
	},
}}}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	start := startGoZero
	if *framework == "kratos" {
		start = startKratos
	}
	conn, targets := start(ctx, strings.Split(*etcd, ","))
	for i, target := range targets {
		gid := fmt.Sprint(*name, i)
		_, err := dtmgpb.NewDtmClient(conn).Submit(ctx, &dtmgpb.DtmRequest{
			Gid: gid, TransType: "saga", Steps: fmt.Sprintf(`[{"action":%q}]`, target+"/pay.Account/Debit"), BinPayloads: [][]byte{nil},
			TransOptions: &dtmgpb.DtmTransOptions{WaitResult: true, RetryLimit: 6}, // The service may still be registering.
		}, grpc.WaitForReady(true))
		if _, called := debited.Load(gid); err != nil || !called {
			log.Fatalf("%s: called %v: %v", target, called, err)
		}
		fmt.Println("paid through", target)
	}
}

func startGoZero(_ context.Context, members []string) (*grpc.ClientConn, []string) {
	var server zrpc.RpcServerConf
	must(conf.FillDefault(&server))
	server.Name, server.ListenOn, server.Etcd, server.DevServer.Enabled = *name, *listen, discov.EtcdConf{Hosts: members, Key: *name}, false
	go zrpc.MustNewServer(server, func(s *grpc.Server) { s.RegisterService(&account, nil) }).Start()
	registered, err := zrpc.RpcClientConf{Etcd: server.Etcd}.BuildTarget()
	direct, directErr := zrpc.RpcClientConf{Endpoints: []string{"127.0.0.1:1", *listen}}.BuildTarget()
	must(errors.Join(err, directErr))
	client := zrpc.MustNewClient(zrpc.RpcClientConf{Etcd: discov.EtcdConf{Hosts: members, Key: *coordinator}, NonBlock: true})
	return client.Conn(), []string{registered, direct, "etcd://" + *etcd + "/" + *name, "dns:///" + *listen}
}

func startKratos(ctx context.Context, members []string) (*grpc.ClientConn, []string) {
	client, err := clientv3.New(clientv3.Config{Endpoints: members})
	must(err)
	registry, server := kratosetcd.New(client), kratosgrpc.NewServer(kratosgrpc.Address(*listen))
	server.RegisterService(&account, nil)
	go func() { must(kratos.New(kratos.Name(*name), kratos.Server(server), kratos.Registrar(registry)).Run()) }()
	conn, err := kratosgrpc.DialInsecure(ctx, kratosgrpc.WithEndpoint("discovery:///"+*coordinator), kratosgrpc.WithDiscovery(registry), kratosgrpc.WithTimeout(0))
	must(err)
	return conn, []string{"discovery:///" + *name}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
