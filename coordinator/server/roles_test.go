package server

import (
	"context"
	"crypto/tls"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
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
)

// admitted lists every route by the roles that may call it under --strict-access. A path without a method is a GET.
var admitted = map[string]string{
	"anonymous application viewer operator admin": "/healthz /readyz /region/ready /api/ping Health/Check Health/Watch",
	"application viewer operator admin":           "newGid version query all Coordinator/Get Coordinator/Watch Coordinator/List Coordinator/NewGid",
	"application operator admin": `prepare submit abort registerBranch registerTccBranch registerXaBranch prepareWorkflow /api/json-rpc
		Dtm/NewGid Dtm/Prepare Dtm/Submit Dtm/Abort Dtm/RegisterBranch Dtm/PrepareWorkflow
		Coordinator/Begin Coordinator/Register Coordinator/Commit Coordinator/Abort Coordinator/Execute`,
	"viewer operator admin": `/metrics /api/metrics /v1/transactions /v1/transaction /v1/transaction/resolvable /v1/status /v1/slots /v1/floors /v1/floors/held
		/v1/journal/loss /v1/region/holds /v1/region/accounts /v1/region/status /v1/region/epochs /v1/region/heads /v1/region/exposure
		/v1/drift/outbox /v1/drift/sums /v1/drift/prints /v1/drift/heads
		/debug/pprof/cmdline /debug/pprof/profile /debug/pprof/symbol /debug/pprof/trace Health/List ServerReflection/ServerReflectionInfo`,
	"operator admin": `forceStop resetCronTime resetNextCronTime subscribe unsubscribe topic scanKV queryKV Dtm/Subscribe Dtm/Unsubscribe Dtm/DeleteTopic Accounts/Read
		/v1/drift/row /v1/drift/finished /v1/region/events /v1/region/divergence /v1/region/divergence/postings
		POST/v1/authorize POST/v1/journal/loss POST/v1/transaction/retry POST/v1/transaction/stop POST/v1/transaction/resolve
		POST/v1/region/reached POST/v1/region/canary POST/v1/region/unstop POST/v1/region/freeze POST/v1/region/divergence/settle
		POST/v1/region/divergence/postings POST/v1/region/divergence/overrule POST/v1/region/divergence/waive
		POST/v1/drift/forgotten POST/v1/drift/publish POST/v1/drift/lost POST/v1/drift/restore POST/v1/drift/since POST/v1/drift/known POST/v1/drift/branches`,
	"admin": "POST/v1/adopt POST/debug/clock/advance",
	"":      "Peer/Do Peer/ListLive",
}

// sourcePaths finds the admin paths in the packages that register routes. A ServeMux cannot list its patterns.
func sourcePaths(t *testing.T) (paths []string) {
	literal := regexp.MustCompile(`"(?:[A-Z]+ )?(/(?:v1|debug)/[a-z/-]*[a-z])"`)
	for _, dir := range []string{".", "../api", "../internal/journalguard", "../internal/settlement", "../../region/replica", "../../region/reconcile"} {
		if err := filepath.WalkDir(dir, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || strings.Contains(file, "dayend") {
				return err
			}
			source, err := os.ReadFile(file)
			for _, match := range literal.FindAllSubmatch(source, -1) {
				paths = append(paths, string(match[1]))
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

func TestEveryRouteAdmitsOnlyItsRoles(t *testing.T) {
	t.Parallel()
	ca, dir, expiry := newAuthority(t, "CA"), t.TempDir(), time.Now().Add(time.Hour)
	cert, key := ca.write(dir, "server", ca.named("coordinator", "", expiry))
	methods, routes := map[string]string{}, slices.Concat(sourcePaths(t), dtmwire.Routes)
	p := serveWith(t, func(s *Server) {
		rpc := s.grpcServer()
		defer rpc.Stop()
		for service, info := range rpc.GetServiceInfo() {
			for _, method := range info.Methods {
				name := service[strings.LastIndex(service, ".")+1:] + "/" + method.Name
				methods[name], routes = "/"+service+"/"+method.Name, append(routes, name)
			}
		}
	}, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.writeCA(dir, "ca"), "--strict-access")

	callers := map[*tls.Config]string{ca.client(): "anonymous"}
	for unit, role := range map[string]string{"application": "application", "viewer": "viewer", "Viewer": "viewer", "": "viewer", "operator": "operator", "admin": "admin"} {
		callers[ca.client(ca.named("somebody", unit, expiry))] = role
	}
	for config, role := range callers {
		conn, browser := p.connect(config), web(t, config)
		for roles, list := range admitted {
			for route := range strings.FieldsSeq(list) {
				routes = slices.DeleteFunc(routes, func(r string) bool { return r == strings.TrimPrefix(route, "POST") })
				var got bool
				if method := methods[route]; method != "" {
					got = admitsRPC(t, conn, method)
				} else {
					got = p.admitsHTTP(browser, route)
				}
				if got != strings.Contains(roles, role) {
					t.Errorf("%s admits %s: %t", route, role, got)
				}
			}
		}
	}
	if len(routes) > 0 {
		t.Errorf("routes without an expected role: %v", routes)
	}
	if !p.admitsHTTP(web(t, ca.client(ca.named("coordinator", "", expiry))), "/v1/region/events") {
		t.Error("another coordinator cannot read events")
	}
	if !regexp.MustCompile(`audit.*POST /v1/region/freeze.*somebody.*operator`).MatchString(p.log.String()) {
		t.Error("a freeze is not audited with its caller")
	}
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

func (p *process) admitsHTTP(client *http.Client, route string) bool {
	method, url := http.MethodGet, p.addr.Admin+strings.TrimPrefix(route, "POST")
	switch {
	case strings.HasPrefix(route, "POST"):
		method = http.MethodPost
	case strings.HasPrefix(route, "/api/"):
		url = p.addr.HTTP + route
	case !strings.HasPrefix(route, "/"):
		url = p.addr.HTTP + dtmwire.Prefix + "/" + route
	case route == "/debug/pprof/profile", route == "/debug/pprof/trace":
		url += "/x" // passes the same guard without taking the profiler away from other tests
	}
	code, _, _ := ask(p.t, client, method, "https://"+url, "", "")
	return code != http.StatusUnauthorized && code != http.StatusForbidden
}
