package branch

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

type connectedAtKey struct{}

// Server returns an HTTPS server for handler. Start it with ListenAndServeTLS("", "").
//
// apiPaths are the service's own routes, which Clients may call too. Each includes the paths below it.
// Everything else requires a coordinator, except GET /healthz and tries without an epoch at paths that end in /try.
func (g *Guard) Server(addr string, handler http.Handler, apiPaths ...string) *http.Server {
	return &http.Server{
		Addr: addr, TLSConfig: g.tlsConfig(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(g.options.Log.Handler(), slog.LevelWarn),
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, connectedAtKey{}, time.Now())
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			need := g.requestAudience(r, apiPaths)
			err := g.authorize(need, r.TLS)
			if need == clientsToo {
				r, err = g.admitOther(r, err)
				g.noteClient(r, err)
			}
			if at, ok := r.Context().Value(connectedAtKey{}).(time.Time); err != nil || ok && time.Since(at) > maxConnectionAge {
				w.Header().Set("Connection", "close")
			}
			if err == nil {
				handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), guardedKey{}, g)))
				return
			}
			switch route := r.Method + " " + r.URL.RequestURI(); {
			case route == "GET /readyz" && g.options.OpenReadiness:
				handler.ServeHTTP(statusOnly{w}, r)
			case route == "GET /metrics" && r.Header.Get(batchpb.CallHeader) == "" && g.isMonitor(r.TLS):
				handler.ServeHTTP(w, r)
			case need == clientsToo && r.ProtoMajor == 2:
				g.skipBody(w, r)
				g.reject(w, r, err)
			default:
				g.reject(w, r, err)
			}
		}),
	}
}

// ErrUnknownCaller is what GuardOptions.Admit returns for missing or wrong credentials.
var ErrUnknownCaller = errors.New("unknown caller")

// admitOther lets GuardOptions.Admit overrule the refusal of a client.
func (g *Guard) admitOther(r *http.Request, refusal error) (*http.Request, error) {
	if refusal == nil || g.options.Admit == nil {
		return r, refusal
	}
	var verified *x509.Certificate
	if !errors.Is(refusal, errUnauthenticated) {
		verified = r.TLS.PeerCertificates[0]
	}
	switch admitted, err := g.options.Admit(r, verified); {
	case errors.Is(err, ErrUnknownCaller) && r.Header.Get("Authorization") == "": // The refusal says what is wrong with the certificate.
		return r, refusal
	case err != nil:
		return r, err
	default:
		return admitted, nil
	}
}

// skipBody reads a small body. HTTP/2 resets a stream whose request is still being sent, and curl then drops the refusal's text.
func (g *Guard) skipBody(w http.ResponseWriter, r *http.Request) {
	const maxBytes = 256 << 10
	err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second))
	if err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(r.Body, maxBytes))
	}
	if err != nil {
		g.options.Log.Debug("could not read the body of a refused request", "err", err)
	}
}

func (g *Guard) reject(w http.ResponseWriter, r *http.Request, cause error) {
	g.logRejection(r.Method+" "+r.URL.Path, r.RemoteAddr, cause)
	status := http.StatusForbidden
	if errors.Is(cause, errUnauthenticated) || errors.Is(cause, ErrUnknownCaller) {
		status = http.StatusUnauthorized
	}
	http.Error(w, cause.Error(), status)
}

// statusOnly drops a response's body, which may name hosts and causes.
type statusOnly struct{ http.ResponseWriter }

func (statusOnly) Write(body []byte) (int, error) { return len(body), nil }

func (g *Guard) requestAudience(r *http.Request, apiPaths []string) audience {
	route, query := path.Clean(r.URL.Path), r.URL.Query()
	endsIn := func(suffix string) bool { return strings.HasSuffix(route, suffix) }
	control := slices.ContainsFunc(controlPaths, endsIn)
	api := slices.ContainsFunc(apiPaths, func(p string) bool {
		prefix := strings.TrimSuffix(p, "/") + "/"
		return strings.HasPrefix(route+"/", prefix) || strings.HasPrefix(r.URL.Path, prefix)
	})
	intended := r.Header.Get(batchpb.CallHeader)
	switch {
	case intended != "" && (api || control && !endsIn(protocol.Settle) || !namesCall(query, intended)):
		return misdirected
	case control, route != strings.TrimSuffix(r.URL.Path, "/") && r.URL.Path != "/": // Routers disagree about dot segments.
		return coordinatorsOnly
	case query.Has("op") && query.Has("gid"):
		return g.callAudience(!api && endsIn("/"+barrier.OpTry), query.Get("trans_type"), query.Get("op"), r.Header.Values)
	case route == "/healthz" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		return everyone
	case api:
		return clientsToo
	}
	return coordinatorsOnly
}

// namesCall reports whether query agrees with the call that the coordinator intended. JSON-RPC calls have no such parameters.
func namesCall(query url.Values, intended string) bool {
	want, err := url.ParseQuery(intended)
	for name := range want {
		if slices.ContainsFunc(query[name], func(value string) bool { return value != want.Get(name) }) {
			return false
		}
	}
	return err == nil
}

// controlPaths are all routes of the participant protocol.
var controlPaths = protocol.Routes(0)
