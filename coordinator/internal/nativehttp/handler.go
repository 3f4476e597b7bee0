// Package nativehttp serves the native API over HTTP and JSON with the Connect protocol.
// Each path is the full name of a gRPC method, so both transports share one table of roles.
package nativehttp

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

// OpenAPIPath is the path of the OpenAPI document.
const OpenAPIPath = "/openapi.json"

const prefix = "/lockstep.v1."

//go:embed openapi.json
var openAPI []byte

// Serves reports whether a path belongs to the native API.
func Serves(path string) bool { return strings.HasPrefix(path, prefix) || path == OpenAPIPath }

// Handler serves the native API. It does not authenticate callers.
type Handler struct {
	methods      map[string]http.Handler
	bodyBytesMax int64
}

// New returns a Handler that refuses request bodies larger than bodyBytesMax.
func New(c apipb.CoordinatorServer, a apipb.AccountsServer, bodyBytesMax int64) *Handler {
	h := &Handler{methods: map[string]http.Handler{}, bodyBytesMax: bodyBytesMax}
	unary(h, apipb.Coordinator_Begin_FullMethodName, c.Begin)
	unary(h, apipb.Coordinator_Register_FullMethodName, c.Register)
	unary(h, apipb.Coordinator_Commit_FullMethodName, c.Commit)
	unary(h, apipb.Coordinator_Abort_FullMethodName, c.Abort)
	unary(h, apipb.Coordinator_Execute_FullMethodName, c.Execute)
	unary(h, apipb.Coordinator_Get_FullMethodName, c.Get)
	unary(h, apipb.Coordinator_List_FullMethodName, c.List)
	unary(h, apipb.Coordinator_NewGid_FullMethodName, c.NewGid)
	unary(h, apipb.Accounts_Read_FullMethodName, a.Read)
	h.methods[apipb.Coordinator_Watch_FullMethodName] = watch(c)
	return h
}

// Route returns a metric label for a path. The set of labels is bounded.
func (h *Handler) Route(path string) string {
	if h.methods[path] == nil && path != OpenAPIPath {
		return "other"
	}
	return path[1:]
}

// ServeHTTP explains the mistakes that Connect would answer with an empty body, and passes the rest on.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	method := h.methods[r.URL.Path]
	switch {
	case r.URL.Path == OpenAPIPath:
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPI) // fails only if the caller has disconnected
	case method == nil:
		Refuse(w, r, http.StatusNotFound, fmt.Sprintf("%.100q is not a method; GET %s lists them", r.URL.Path, OpenAPIPath))
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		Refuse(w, r, http.StatusMethodNotAllowed, "every method takes POST with a JSON body")
	case r.URL.RawQuery != "":
		Refuse(w, r, http.StatusBadRequest, "query parameters are not supported; put the fields into the JSON body")
	default:
		if status, err := h.prepare(w, r); err != nil {
			Refuse(w, r, status, err.Error())
			return
		}
		method.ServeHTTP(w, r)
	}
}

// prepare checks the content type and buffers the body. Connect would report a large body as a retryable overload.
func (h *Handler) prepare(w http.ResponseWriter, r *http.Request) (status int, err error) {
	family := "application/"
	if r.URL.Path == apipb.Coordinator_Watch_FullMethodName {
		family = "application/connect+"
	}
	mediaType, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || mediaType != family+"json" && mediaType != family+"proto" {
		return http.StatusUnsupportedMediaType, fmt.Errorf("the header Content-Type must be %sjson or %[1]sproto", family)
	}
	r.Header.Set("Content-Type", mediaType)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, h.bodyBytesMax))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return http.StatusRequestEntityTooLarge, fmt.Errorf("body: exceeds the limit of %d bytes (body-bytes-max)", h.bodyBytesMax)
	}
	if err != nil {
		return http.StatusBadRequest, fmt.Errorf("body: %w", err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return 0, nil
}

// options turn compression off, so that the body limit also bounds the decoded request.
var options = connect.WithHandlerOptions(connect.WithCodec(jsonCodec{}), connect.WithCompression("gzip", nil, nil))

func unary[In, Out any](h *Handler, method string, call func(context.Context, *In) (*Out, error)) {
	h.methods[method] = connect.NewUnaryHandler(method, func(ctx context.Context, in *connect.Request[In]) (*connect.Response[Out], error) {
		if err := applyIdempotencyKey(in.Header(), in.Msg); err != nil {
			return nil, connect.NewError(connect.CodeInvalidArgument, err)
		}
		ctx, trailers := captureTrailers(ctx, method)
		out, err := call(ctx, in.Msg)
		if err != nil {
			return nil, connectError(err, trailers.metadata)
		}
		return connect.NewResponse(out), nil
	}, options)
}

// applyIdempotencyKey copies the header into a request that starts or looks up a transaction. Other methods are idempotent without it.
func applyIdempotencyKey(header http.Header, request any) error {
	var field *string
	switch in := request.(type) {
	case *apipb.BeginRequest:
		field = &in.IdempotencyKey
	case *apipb.ExecuteRequest:
		field = &in.IdempotencyKey
	case *apipb.GetRequest:
		if in.GetGid() == "" {
			field = &in.IdempotencyKey
		}
	}
	switch keys := header.Values("Idempotency-Key"); {
	case field == nil || len(keys) == 0:
	case len(keys) > 1 || keys[0] == "":
		return errors.New("idempotency_key: the header Idempotency-Key must have exactly one non-empty value")
	case *field != "" && *field != keys[0]:
		return errors.New("idempotency_key: differs from the header Idempotency-Key; send only one of them")
	default:
		*field = keys[0]
	}
	return nil
}
