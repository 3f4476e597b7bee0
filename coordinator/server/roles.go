package server

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/backup"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/ending"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/nativehttp"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/seed"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/signin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/region/replica"
)

// applicationRoutes returns the HTTP paths and gRPC methods of the application role. Each checks the caller's tenant.
func applicationRoutes() map[string]bool {
	routes := map[string]bool{"/api/json-rpc": true, nativehttp.OpenAPIPath: true, apipb.Accounts_Read_FullMethodName: true, apipb.HistoryTables_CopyHistory_FullMethodName: true}
	for prefix, names := range map[string]string{
		dtmwire.Prefix + "/": "newGid version prepare submit abort registerBranch registerTccBranch registerXaBranch prepareWorkflow query all",
		dtmService:           "NewGid Prepare Submit Abort RegisterBranch PrepareWorkflow",
		nativeService:        "NewGid Begin Register Commit Abort Execute Get Watch List",
	} {
		for name := range strings.FieldsSeq(names) {
			routes[prefix+name] = true
		}
	}
	return routes
}

// unmaskedRoutes return stored records or topic URLs. They cannot be masked, because their callers verify or use the bytes.
var unmaskedRoutes = []string{
	"/v1/drift/row", "/v1/drift/finished", "/v1/region/events", replica.NextEventsPath, "/v1/region/divergence", settlement.PostingsPath, storerecovery.OpenPath, seed.StatePath, seed.RowsPath,
	dtmwire.Prefix + "/scanKV", dtmwire.Prefix + "/queryKV",
}

// controlPrefix is the prefix of the control API, which checks exact roles and audits changes itself.
const controlPrefix = "/v1/control/"

// adminRole returns the least role for a request to the admin address.
func (s *Server) adminRole(r *http.Request) auth.Role {
	switch path := r.URL.Path; {
	case path == "/healthz", path == "/readyz", path == "/region/ready":
		return auth.RoleNone
	case path == "/console", strings.HasPrefix(path, "/console/"), strings.HasPrefix(path, signin.Prefix):
		return auth.RoleNone
	case path == backup.SnapshotPath, path == adminclient.LiftBoundPath, path == confinement.TakeOverPath:
		return auth.RoleAdmin
	case strings.HasPrefix(path, controlPrefix):
		return auth.RoleViewer
	}
	return s.strictRole(r, admin.Need(r))
}

// sameOrigin refuses state-changing requests that a browser sends on behalf of another site.
func sameOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		signin.WriteError(w, http.StatusForbidden, "cross_origin", "the request came from another origin and was refused; nothing was changed")
	}))
	return protection.Handler(next)
}

// strictRole raises the role of the unmasked routes under --strict-access.
func (s *Server) strictRole(r *http.Request, role auth.Role) auth.Role {
	if s.cfg.StrictAccess && r.URL.Path == "/debug/pprof/cmdline" {
		return auth.RoleAdmin
	}
	if s.cfg.StrictAccess && slices.Contains(unmaskedRoutes, strings.TrimRight(r.URL.Path, "/")) {
		return max(role, auth.RoleOperator)
	}
	return role
}

// unauditedPosts either change nothing or write a more detailed audit line themselves.
var unauditedPosts = []string{
	"/v1/authorize", "/v1/region/reached", "/v1/drift/known", "/v1/drift/branches", "/v1/drift/forgotten", "/v1/drift/lost", "/v1/drift/since",
	"/v1/transaction/retry", "/v1/transaction/stop", "/v1/transaction/resolve", ending.Path, "/v1/adopt", "/v1/region/canary", "/v1/region/unstop",
	participantstore.PositionsPath, storerecovery.Path, journalguard.Path, settlement.PostingsPath, settlement.ReplicatedPath, settlement.OverrulePath, settlement.WaivePath,
	adminclient.LiftBoundPath, confinement.TakeOverPath,
}

// auditChanges logs every other POST with its caller, so that a new route is audited by default.
func (s *Server) auditChanges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || !strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.URL.Path, controlPrefix) || slices.Contains(unauditedPosts, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		response := &statusWriter{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(response, r)
		var err error
		if response.status >= http.StatusBadRequest {
			err = errors.New(http.StatusText(response.status))
		}
		admin.AuditOf(r.Context(), s.log, "POST "+r.URL.Path, err)
	})
}
