package nativehttp

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Refuse writes a Connect error for a request that does not reach a method.
func Refuse(w http.ResponseWriter, _ *http.Request, httpStatus int, text string) {
	code := connect.CodeInvalidArgument
	switch httpStatus {
	case http.StatusUnauthorized:
		code = connect.CodeUnauthenticated
	case http.StatusForbidden:
		code = connect.CodePermissionDenied
	case http.StatusNotFound:
		code = connect.CodeUnimplemented // not_found would mean an unknown transaction
	case http.StatusServiceUnavailable:
		code = connect.CodeUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpStatus)
	_ = json.NewEncoder(w).Encode(map[string]string{"code": code.String(), "message": text}) // fails only if the caller has disconnected
}

// connectError converts a gRPC status. Its trailers, such as retry-after, become response headers.
func connectError(err error, trailers metadata.MD) error {
	s := status.Convert(err)
	out := connect.NewError(connect.Code(s.Code()), errors.New(s.Message()))
	for name, values := range trailers {
		out.Meta()[http.CanonicalHeaderKey(name)] = values
	}
	return out
}

// trailerSink collects the metadata that a method sets with grpc.SetTrailer.
type trailerSink struct {
	method   string
	metadata metadata.MD
}

func captureTrailers(ctx context.Context, method string) (context.Context, *trailerSink) {
	sink := &trailerSink{method: method}
	return grpc.NewContextWithServerTransportStream(ctx, sink), sink
}

func (s *trailerSink) Method() string                  { return s.method }
func (s *trailerSink) SetHeader(md metadata.MD) error  { return s.SetTrailer(md) }
func (s *trailerSink) SendHeader(md metadata.MD) error { return s.SetTrailer(md) }

func (s *trailerSink) SetTrailer(md metadata.MD) error {
	s.metadata = metadata.Join(s.metadata, md)
	return nil
}
