package arbiter

import (
	"context"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

var readMethods = []string{
	"/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch", "/etcdserverpb.Cluster/MemberList", "/etcdserverpb.Maintenance/Status",
	"/etcdserverpb.Auth/Authenticate", "/etcdserverpb.Auth/AuthStatus", "/grpc.health.v1.Health/Check",
}

// roleChecks returns interceptors that apply the role in the caller's certificate.
func (m *Member) roleChecks() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := m.authorize(ctx, info.FullMethod, request); err != nil {
				return nil, err
			}
			return next(ctx, request)
		}),
		grpc.ChainStreamInterceptor(func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := m.authorize(stream.Context(), info.FullMethod, nil); err != nil {
				return err
			}
			return next(server, stream)
		}),
	}
}

func (m *Member) authorize(ctx context.Context, method string, request any) error {
	var info credentials.TLSInfo
	if caller, ok := peer.FromContext(ctx); ok {
		info, _ = caller.AuthInfo.(credentials.TLSInfo)
	}
	if len(info.State.VerifiedChains) == 0 {
		return status.Error(codes.Unauthenticated, "the arbiter requires a client certificate")
	}
	subject := info.State.VerifiedChains[0][0].Subject
	units := subject.OrganizationalUnit
	viewer := slices.ContainsFunc(units, func(unit string) bool { return strings.EqualFold(unit, "viewer") })
	switch {
	case viewer && !slices.Contains(readMethods, method) && !onlyReads(request):
		return status.Errorf(codes.PermissionDenied, "the certificate %q is a viewer's and may not change the arbiter", subject.CommonName)
	case m.Survive && slices.Contains(m.MemberNames, subject.CommonName) && slices.Contains(replacementMethods, method): // It can do more at the peer address.
	case m.StrictAccess && !viewer && !slices.Contains(units, "operator") && !slices.Contains(units, "admin"):
		return status.Errorf(codes.PermissionDenied, "the certificate %q needs OU=viewer, operator or admin to use the arbiter", subject.CommonName)
	case len(m.CoordinatorNames) > 0 && !slices.Contains(units, "admin"):
		if action := reservedAction(method, request, slices.Contains(m.CoordinatorNames, subject.CommonName)); action != "" {
			return status.Errorf(codes.PermissionDenied, "the certificate %q needs OU=admin to %s", subject.CommonName, action)
		}
	}
	return nil
}

func onlyReads(request any) bool {
	switch r := request.(type) {
	case *pb.AlarmRequest:
		return r.GetAction() == pb.AlarmRequest_GET
	case *pb.TxnRequest:
		return r != nil && !slices.ContainsFunc(slices.Concat(r.GetSuccess(), r.GetFailure()), func(op *pb.RequestOp) bool {
			return op.GetRequestRange() == nil && !onlyReads(op.GetRequestTxn())
		})
	}
	return false
}
