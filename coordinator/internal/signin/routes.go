package signin

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

// Prefix is the prefix of this package's routes. They need no credentials.
const Prefix = "/auth/"

const callbackPath = Prefix + "callback"

// Mount registers the routes. The caller must protect them against cross-origin requests.
func (s *Service) Mount(mux *http.ServeMux) {
	for pattern, handler := range map[string]http.HandlerFunc{
		"GET /auth/login":     s.login,
		"GET " + callbackPath: s.callback,
		"POST /auth/logout":   s.logout,
		"POST /auth/token":    s.exchangeToken,
		"GET /auth/session":   s.describeSession,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("Referrer-Policy", "no-referrer")
			handler(w, r)
		})
	}
}

// Status is the response of /auth/session, /auth/token and /auth/logout.
type Status struct {
	Authenticated bool   `json:"authenticated"`
	Name          string `json:"name"`
	Role          string `json:"role"`
	How           string `json:"how"`
	OIDC          bool   `json:"oidc"` // whether /auth/login is available
	MFAAt         int64  `json:"mfa_at"`
}

func (s *Service) writeStatus(w http.ResponseWriter, id auth.Identity) {
	writeJSON(w, http.StatusOK, Status{Authenticated: id.Role != auth.RoleNone, Name: id.Name, Role: id.Role.String(), How: id.How, OIDC: s.browserLogin(), MFAAt: id.MFAAt})
}

func (s *Service) describeSession(w http.ResponseWriter, r *http.Request) {
	id, err := s.Identify(r, auth.CallerOf(r))
	if err != nil && !errors.Is(err, auth.ErrNoName) {
		s.guard.AuditRefusal(r, id, err)
	}
	s.writeStatus(w, id)
}

func (s *Service) exchangeToken(w http.ResponseWriter, r *http.Request) {
	var body struct{ Token string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 16<<10)).Decode(&body); err != nil || body.Token == "" {
		WriteError(w, http.StatusBadRequest, "bad_request", `the body must be JSON of the form {"token":"TOKEN"}`)
		return
	}
	hash := sha256.Sum256([]byte(strings.TrimSpace(body.Token)))
	id, err := s.guard.IdentifyTokenHash(hash)
	if err != nil {
		s.guard.AuditRefusal(r, id, err)
		WriteError(w, http.StatusUnauthorized, "unauthorized", err.Error())
		return
	}
	if err := auth.Need(id, auth.RoleViewer); err != nil {
		s.guard.AuditRefusal(r, id, err)
		WriteError(w, http.StatusForbidden, "forbidden", err.Error())
		return
	}
	if err := s.startSession(w, overHTTPS(r), session{TokenHash: hash[:]}); err != nil {
		WriteError(w, http.StatusInternalServerError, "internal", err.Error())
		return
	}
	s.audit(r, "sign in", id)
	s.writeStatus(w, id)
}

func (s *Service) logout(w http.ResponseWriter, r *http.Request) {
	s.sessions.clear(w, overHTTPS(r))
	if current, valid := s.readSession(r); valid {
		if err := s.signOuts.add(r.Context(), current); err != nil {
			WriteError(w, http.StatusServiceUnavailable, "unavailable", "this browser is signed out, but a copy of its cookie may stay valid: "+err.Error())
			return
		}
		if id, ok := s.identityOf(current); ok {
			s.audit(r, "sign out", id)
		}
	}
	s.writeStatus(w, auth.Identity{})
}

// WriteError writes an error in the admin API's JSON form.
func WriteError(w http.ResponseWriter, status int, code, text string) {
	writeJSON(w, status, map[string]string{"code": code, "error": text})
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // fails only if the caller has disconnected
}
