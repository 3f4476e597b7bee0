package server

import (
	"context"
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"
)

// The arbiter's methods, by whether a viewer may call them with an empty request. An empty Txn or Alarm only reads.
var (
	arbiterReads  = strings.Fields("Range Txn Watch MemberList Status Alarm Authenticate AuthStatus")
	arbiterWrites = strings.Fields(`Put DeleteRange Compact RangeStream LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases
		MemberAdd MemberRemove MemberUpdate MemberPromote Defragment Hash HashKV Snapshot MoveLeader Downgrade
		AuthEnable AuthDisable UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole
		RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission Lock Unlock Campaign Proclaim Leader Observe Resign`)
)

// etcdMethods returns the methods of the etcd services that are linked into the program. etcd does not expose its gRPC server.
func etcdMethods() (methods []protoreflect.MethodDescriptor) {
	for _, pkg := range []protoreflect.FullName{"etcdserverpb", "v3lockpb", "v3electionpb"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(pkg, func(file protoreflect.FileDescriptor) bool {
			for i := range file.Services().Len() {
				list := file.Services().Get(i).Methods()
				for j := range list.Len() {
					methods = append(methods, list.Get(j))
				}
			}
			return true
		})
	}
	return methods
}

func testEveryArbiterMethod(t *testing.T, ca *authority, address string) {
	methods := etcdMethods()
	if want := len(arbiterReads) + len(arbiterWrites); len(methods) != want {
		t.Errorf("etcd has %d methods, and %d are listed", len(methods), want)
	}
	callers := map[string]*tls.Config{"anonymous": ca.client()}
	for _, unit := range []string{"", "application", "viewer", "operator", "admin"} {
		callers[unit] = ca.client(ca.named("somebody", unit, time.Now().Add(time.Hour)))
	}
	for role, config := range callers {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(config)))
		if err != nil {
			t.Fatal(err)
		}
		for _, method := range methods {
			name := string(method.Name())
			read := slices.Contains(arbiterReads, name)
			if !read && !slices.Contains(arbiterWrites, name) {
				t.Fatalf("%s has no expected roles", method.FullName())
			}
			want := role == "operator" || role == "admin" || role == "viewer" && read
			// An admitted stream or lock may never answer, so only a refusal is waited for at length.
			wait := time.Minute
			if want {
				wait = 200 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+string(method.Parent().FullName())+"/"+name)
			if err == nil {
				_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg reports the cause of a failure
				err = stream.RecvMsg(&emptypb.Empty{})
			}
			cancel()
			refusal := codes.PermissionDenied
			if role == "anonymous" {
				refusal = codes.Unavailable // the TLS handshake fails
			}
			if got := status.Code(err) != refusal; got != want {
				t.Errorf("%s admits %q: %t (%v)", method.FullName(), role, got, err)
			}
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
}
