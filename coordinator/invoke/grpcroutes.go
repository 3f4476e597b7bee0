package invoke

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// routeAnswerBytesMax allows for a list of all open tries.
const routeAnswerBytesMax = 256 << 20

// RouteOverGRPC sends a request for one of a participant's HTTP routes to its gRPC endpoint; see batchpb.RouteMethod.
// It uses only the path of the request's URL. A server without that method answers 501.
func (v *Invoker) RouteOverGRPC(endpoint string, r *http.Request) (_ *http.Response, err error) {
	var body []byte
	if r.Body != nil {
		body, err = io.ReadAll(r.Body)
		if err := errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
	}
	md, trailer := metadata.Pairs(batchpb.RouteKey, r.Method+" "+r.URL.Path), metadata.MD{}
	md.Set(storecheck.Header, r.Header.Values(storecheck.Header)...)
	out, _, err := v.invokeGRPC(metadata.NewOutgoingContext(r.Context(), md), strings.TrimSuffix(endpoint, "/")+batchpb.RouteMethod, batchpb.RouteMethod, body,
		grpc.Trailer(&trailer), grpc.MaxCallRecvMsgSize(routeAnswerBytesMax))
	if err != nil && status.Code(err) != codes.Unimplemented {
		return nil, err
	}
	code, err := strconv.Atoi(strings.Join(trailer.Get(batchpb.StatusKey), ""))
	if err != nil {
		code = http.StatusNotImplemented
	}
	return &http.Response{
		StatusCode: code, Status: fmt.Sprint(code, " ", http.StatusText(code)), Request: r,
		Header: http.Header{storecheck.Header: trailer.Get(storecheck.Header)}, Body: io.NopCloser(bytes.NewReader(out)),
	}, nil
}
