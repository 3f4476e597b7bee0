package branch

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// GRPCOptions returns the options for GRPCServer that serve TLS and require a coordinator on every method,
// except for tries without an epoch.
func (g *Guard) GRPCOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(credentials.NewTLS(g.tlsConfig())),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: maxConnectionAge}),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := g.authorizeGRPC(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			return next(context.WithValue(ctx, guardedKey{}, g), request)
		}),
		grpc.ChainStreamInterceptor(func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := g.authorizeGRPC(stream.Context(), info.FullMethod); err != nil {
				return err
			}
			return next(server, stream)
		}),
	}
}

func (g *Guard) authorizeGRPC(ctx context.Context, method string) error {
	md, _ := metadata.FromIncomingContext(ctx)
	value := func(key string) string { return strings.Join(md.Get(key), ",") }
	need := g.callAudience(strings.HasSuffix(method, "/Try"), value("dtm-trans_type"), value("dtm-op"), md.Get)
	if method == BatchMethod && value("dtm-gid") != "" {
		need = misdirected
	}
	var info credentials.TLSInfo
	var remote string
	if p, ok := peer.FromContext(ctx); ok {
		info, _ = p.AuthInfo.(credentials.TLSInfo)
		remote = p.Addr.String()
	}
	err := g.authorize(need, &info.State)
	if err == nil {
		return nil
	}
	g.logRejection(method, remote, err)
	if errors.Is(err, errUnauthenticated) {
		return status.Error(codes.Unauthenticated, err.Error())
	}
	return status.Error(codes.PermissionDenied, err.Error())
}
