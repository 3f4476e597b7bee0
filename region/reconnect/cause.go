package reconnect

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// This file keeps the reason for which a call has waited in vain for a connection. etcd's client reduces it to a timeout.

// ErrNoConnection is in an error that WithCause has explained.
var ErrNoConnection = errors.New("no connection")

type causeKey struct{}

// NoteCauses lets WithCause explain a client's timeouts.
func NoteCauses() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		if cause, isWanted := ctx.Value(causeKey{}).(*atomic.Pointer[string]); isWanted && err != nil {
			if _, text, found := strings.Cut(status.Convert(err).Message(), "latest balancer error: "); found {
				cause.Store(&text)
			}
		}
		return err
	})
}

// WithCause runs a probe, and adds the last connection error to its timeout.
func WithCause(ctx context.Context, probe func(context.Context) error) error {
	var cause atomic.Pointer[string]
	err := probe(context.WithValue(ctx, causeKey{}, &cause))
	if text := cause.Load(); text != nil && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w (%w): %s", ErrNoConnection, err, *text)
	}
	return err
}
