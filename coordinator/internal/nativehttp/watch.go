package nativehttp

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

func watch(c apipb.CoordinatorServer) http.Handler {
	return connect.NewServerStreamHandler(apipb.Coordinator_Watch_FullMethodName,
		func(ctx context.Context, in *connect.Request[apipb.GetRequest], out *connect.ServerStream[apipb.Transaction]) error {
			if err := c.Watch(in.Msg, watchStream{ctx: ctx, out: out}); err != nil {
				return connectError(err, nil)
			}
			return nil
		}, options)
}

// watchStream implements the two methods of a gRPC stream that Watch uses.
type watchStream struct {
	grpc.ServerStream
	ctx context.Context
	out *connect.ServerStream[apipb.Transaction]
}

func (s watchStream) Context() context.Context { return s.ctx }

func (s watchStream) Send(t *apipb.Transaction) error { return s.out.Send(t) }
