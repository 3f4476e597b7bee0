package branch

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file lets coordinators check and recover the database of a participant that they reach only over gRPC.

// grpcRoutes are the paths that batchpb.RouteMethod carries.
var grpcRoutes = protocol.Routes(protocol.OverGRPC)

type grpcHandler = func(ctx context.Context, raw []byte) ([]byte, error)

// exchangingClaims prepares a method for hear. The answers go in the trailer, which an error has too.
func exchangingClaims(next grpcHandler) grpcHandler {
	return func(ctx context.Context, raw []byte) ([]byte, error) {
		x := &claimExchange{}
		if claims := metadata.ValueFromIncomingContext(ctx, storecheck.Header); len(claims) > 0 {
			x.header = claims[0]
		}
		out, err := next(context.WithValue(ctx, claimExchangeKey{}, x), raw)
		if answers := x.takeAnswers(); len(answers) > 0 {
			if err := grpc.SetTrailer(ctx, metadata.MD{strings.ToLower(storecheck.Header): answers}); err != nil {
				return nil, err
			}
		}
		return out, err
	}
}

// routesOverGRPC serves batchpb.RouteMethod. An application cannot reach it through a branch's address,
// because coordinators pass on no metadata that begins with "lockstep-".
func routesOverGRPC(h host) grpcHandler {
	routes := sync.OnceValue(h.Handler)
	return func(ctx context.Context, body []byte) ([]byte, error) {
		md, _ := metadata.FromIncomingContext(ctx)
		method, path, _ := strings.Cut(strings.Join(md.Get(batchpb.RouteKey), " "), " ")
		if len(md.Get("dtm-gid")) > 0 || !slices.Contains(grpcRoutes, withoutDatabase(path)) {
			return nil, status.Errorf(codes.InvalidArgument, "%s must name one of %v, and not in a branch call", batchpb.RouteKey, grpcRoutes)
		}
		request, err := http.NewRequestWithContext(ctx, method, path, bytes.NewReader(body))
		if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		request.Header[storecheck.Header] = md.Get(storecheck.Header)
		response := &bufferedResponse{header: http.Header{}, status: http.StatusOK}
		routes().ServeHTTP(response, request)
		return response.Bytes(), grpc.SetTrailer(ctx, metadata.Pairs(batchpb.StatusKey, strconv.Itoa(response.status)))
	}
}

// withoutDatabase removes the part of a path that names one of several databases.
func withoutDatabase(path string) string {
	rest, ok := strings.CutPrefix(path, slot.DatabasesPath)
	if !ok {
		return path
	}
	_, rest, _ = strings.Cut(rest, "/")
	return "/" + rest
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *bufferedResponse) Header() http.Header    { return r.header }
func (r *bufferedResponse) WriteHeader(status int) { r.status = status }
