// Package reconnect makes gRPC clients use a server again soon after its outage ends.
package reconnect

import (
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// EverySecond makes a client try a lost server about once a second. With gRPC's default, the pause between attempts grows
// to two minutes, so a long outage would last up to two minutes longer for the client.
func EverySecond() grpc.DialOption {
	pauses := backoff.DefaultConfig
	pauses.BaseDelay, pauses.MaxDelay = 100*time.Millisecond, time.Second
	return grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 20 * time.Second})
}
