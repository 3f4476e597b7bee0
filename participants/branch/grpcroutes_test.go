package branch

import (
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

func TestTheRouteMethodCarriesOnlyTheDatabaseRoutes(t *testing.T) {
	serve := routesOverGRPC(NewOutside(time.Second, nil, slog.New(slog.DiscardHandler)))
	for name, md := range map[string]metadata.MD{
		"no route":      {},
		"another route": metadata.Pairs(batchpb.RouteKey, "POST /lockstep/repair"),
		"dot segments":  metadata.Pairs(batchpb.RouteKey, "POST /lockstep/databases/0-of-2/../../repair"),
		"a branch call": metadata.Pairs(batchpb.RouteKey, "POST /lockstep/fence", "dtm-gid", "g"),
	} {
		if _, err := serve(metadata.NewIncomingContext(t.Context(), md), nil); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}
