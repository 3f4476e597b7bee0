package server

import (
	"context"
	"crypto/tls"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/internal/nativehttp"
)

// admitted lists every route by the roles that may call it under --strict-access.
// An HTTP route is its pattern with ":" after the method and without DTM's prefix. A gRPC route is SERVICE/METHOD.
var admitted = map[string]string{
	"anonymous application viewer operator admin": `GET:/healthz GET:/readyz GET:/region/ready /api/ping Health/Check Health/Watch
		GET:/auth/login GET:/auth/callback GET:/auth/session POST:/auth/token POST:/auth/logout GET:/console/any`,
	"application viewer operator admin": "/openapi.json GET:newGid GET:version GET:query GET:all Coordinator/Get Coordinator/Watch Coordinator/List Coordinator/NewGid",
	"application operator admin": `POST:prepare POST:submit POST:abort POST:registerBranch POST:registerTccBranch POST:registerXaBranch POST:prepareWorkflow POST:/api/json-rpc
		Dtm/NewGid Dtm/Prepare Dtm/Submit Dtm/Abort Dtm/RegisterBranch Dtm/PrepareWorkflow
		Coordinator/Begin Coordinator/Register Coordinator/Commit Coordinator/Abort Coordinator/Execute Accounts/Read HistoryTables/CopyHistory`,
	"viewer operator admin": `/ /v1/ /debug/clock/ GET:/metrics /api/metrics GET:/v1/control/any POST:/v1/control/any
		GET:/v1/transactions GET:/v1/transaction GET:/v1/transaction/resolvable GET:/v1/status GET:/v1/slots GET:/v1/activity GET:/v1/floors GET:/v1/floors/held
		GET:/v1/journal/loss GET:/v1/region/applied GET:/v1/region/holds GET:/v1/region/health GET:/v1/region/paths GET:/v1/region/accounts GET:/v1/region/status GET:/v1/region/stores GET:/v1/region/participant-stores GET:/v1/region/epochs GET:/v1/region/heads GET:/v1/region/received GET:/v1/region/exposure
		GET:/v1/transaction/end GET:/v1/drift/outbox GET:/v1/drift/sums GET:/v1/drift/prints GET:/v1/drift/heads GET:/v1/drift/checksums GET:/v1/drift/reach
		/debug/pprof/ /debug/pprof/profile /debug/pprof/symbol /debug/pprof/trace Health/List ServerReflection/ServerReflectionInfo`,
	"operator admin": `POST:forceStop GET:resetCronTime POST:resetNextCronTime GET:subscribe GET:unsubscribe DELETE:topic/{name} GET:scanKV GET:queryKV
		Dtm/Subscribe Dtm/Unsubscribe Dtm/DeleteTopic
		POST:/v1/region/participant-stores GET:/v1/region/participant-stores/open POST:/v1/region/participant-stores/recover
		GET:/v1/drift/row GET:/v1/drift/finished GET:/v1/region/events GET:/v1/region/events/next GET:/v1/region/seed/state GET:/v1/region/seed/rows GET:/v1/region/divergence GET:/v1/region/divergence/postings
		POST:/v1/authorize POST:/v1/journal/loss POST:/v1/transaction/retry POST:/v1/transaction/stop POST:/v1/transaction/resolve
		POST:/v1/region/reached POST:/v1/region/canary POST:/v1/region/unstop POST:/v1/region/give-up POST:/v1/region/seed POST:/v1/region/freeze POST:/v1/region/divergence/settle
		POST:/v1/region/divergence/postings POST:/v1/region/divergence/replicated POST:/v1/region/divergence/overrule POST:/v1/region/divergence/waive
		POST:/v1/drift/forgotten POST:/v1/drift/publish POST:/v1/drift/lost POST:/v1/drift/restore POST:/v1/drift/since POST:/v1/drift/known POST:/v1/drift/branches`,
	"admin": "GET:/v1/backup/etcd POST:/v1/backup/take-over POST:/v1/region/lift-bound POST:/v1/transaction/end POST:/v1/adopt POST:/debug/clock/advance /debug/pprof/cmdline",
	"":      "Peer/Do Peer/ListLive",
}

// muxPatterns returns the patterns registered in a ServeMux and in those mounted on it. net/http has no API for that.
func muxPatterns(v reflect.Value) (patterns []string) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return muxPatterns(v.Elem())
	case reflect.Slice, reflect.Map:
		for _, item := range v.Seq2() {
			patterns = append(patterns, muxPatterns(item)...)
		}
	case reflect.Struct:
		if v.Type().String() == "http.pattern" {
			return []string{v.FieldByName("str").String()}
		}
		for _, field := range v.Fields() {
			if v.Type().PkgPath() == "net/http" || field.Type() == reflect.TypeFor[*http.ServeMux]() {
				patterns = append(patterns, muxPatterns(field)...)
			}
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// adminPatterns returns the admin address's patterns, except those of the control API and the console, which have their own tests.
func (p *process) adminPatterns() []string {
	return slices.DeleteFunc(muxPatterns(reflect.ValueOf(p.adminRoutes())), func(pattern string) bool {
		return strings.Contains(pattern, controlPrefix) || strings.Contains(pattern, "/console")
	})
}

// probe reports whether a route admits the caller of the two clients.
type probe func(*http.Client, *grpc.ClientConn) bool

// probes returns a probe for every registered route, by its name in admitted.
func (p *process) probes() map[string][]probe {
	probes := map[string][]probe{}
	for address, patterns := range map[string][]string{
		p.addr.Admin: append(p.adminPatterns(), "GET /console/any", "GET /v1/control/any", "POST /v1/control/any"),
		p.addr.HTTP:  append(muxPatterns(reflect.ValueOf(p.wire.Handler())), dtmMetricsPath, nativehttp.OpenAPIPath),
	} {
		for _, pattern := range patterns {
			method, path, found := strings.Cut(pattern, " ")
			if !found {
				method, path = http.MethodGet, pattern
			}
			if path == "/debug/pprof/profile" || path == "/debug/pprof/trace" {
				path += "/x" // passes the same guard without taking the profiler away from other tests
			}
			name := strings.NewReplacer(" ", ":", dtmwire.Prefix+"/", "").Replace(pattern)
			probes[name] = append(probes[name], func(client *http.Client, _ *grpc.ClientConn) bool {
				code, _, _ := ask(p.t, client, method, "https://"+address+path, "", "")
				return code != http.StatusUnauthorized && code != http.StatusForbidden
			})
		}
	}
	rpc := p.grpcServer()
	defer rpc.Stop()
	for service, info := range rpc.GetServiceInfo() {
		for _, method := range info.Methods {
			name := service[strings.LastIndex(service, ".")+1:] + "/" + method.Name
			probes[name] = append(probes[name], func(_ *http.Client, conn *grpc.ClientConn) bool {
				return admitsRPC(p.t, conn, "/"+service+"/"+method.Name)
			})
			if path := "/" + service + "/" + method.Name; nativehttp.Serves(path) {
				probes[name] = append(probes[name], func(client *http.Client, _ *grpc.ClientConn) bool {
					code, _, _ := ask(p.t, client, http.MethodPost, "https://"+p.addr.HTTP+path, "", "")
					return code != http.StatusUnauthorized && code != http.StatusForbidden
				})
			}
		}
	}
	return probes
}

func TestEveryRouteAdmitsOnlyItsRoles(t *testing.T) {
	t.Parallel()
	ca, dir, expiry := newAuthority(t, "CA"), t.TempDir(), time.Now().Add(time.Hour)
	cert, key := ca.write(dir, "server", ca.named("coordinator", "", expiry))
	regions, _ := regionPair(t, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.writeCA(dir, "ca"), "--strict-access", "--debug-clock")
	p := regions["east"]

	probes, expected := p.probes(), map[string][]string{}
	for roles, routes := range admitted {
		for route := range strings.FieldsSeq(routes) {
			if expected[route] = strings.Fields(roles); probes[route] == nil {
				t.Errorf("%s is listed but not registered", route)
			}
		}
	}
	routes := slices.Sorted(maps.Keys(probes))
	for _, route := range routes {
		if _, ok := expected[route]; !ok {
			t.Errorf("%s has no expected roles; add it to admitted", route)
		}
	}

	callers := map[*tls.Config]string{ca.client(): "anonymous"}
	for unit, role := range map[string]string{"application": "application", "viewer": "viewer", "Viewer": "viewer", "": "viewer", "operator": "operator", "admin": "admin"} {
		callers[ca.client(ca.named("somebody", unit, expiry))] = role
	}
	for config, role := range callers {
		conn, client := p.connect(config), web(t, config)
		for _, route := range routes {
			for _, admits := range probes[route] {
				if got := admits(client, conn); got != slices.Contains(expected[route], role) {
					t.Errorf("%s admits %s: %t", route, role, got)
				}
			}
		}
	}
	if !probes["GET:/v1/region/events"][0](web(t, ca.client(ca.named("coordinator", "", expiry))), nil) {
		t.Error("another coordinator cannot read events")
	}
	if !regexp.MustCompile(`audit.*POST /v1/region/freeze.*somebody.*operator`).MatchString(p.log.String()) {
		t.Error("a freeze is not audited with its caller")
	}
	t.Logf("%d routes, %d credentials", len(routes), len(callers))
}

func admitsRPC(t *testing.T, conn *grpc.ClientConn, method string) bool {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		err = stream.SendMsg(&emptypb.Empty{})
	}
	if err != nil {
		t.Fatal(method, err)
	}
	code := status.Code(stream.RecvMsg(&emptypb.Empty{}))
	return code != codes.Unauthenticated && code != codes.PermissionDenied
}
