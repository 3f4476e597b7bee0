// Package signin authenticates people on the admin address, with OpenID Connect ID tokens and browser sessions.
//
// Sessions are cookies, and only sign-outs are stored. A role is never stored in them: every request looks it up in the current tokens file
// or group mapping.
package signin

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

const (
	defaultSessionLifetime = 8 * time.Hour
	loginLifetime          = 10 * time.Minute
)

// Service identifies callers and serves the /auth/ routes. It is safe for concurrent use.
type Service struct {
	guard            *auth.Guard
	log              *slog.Logger
	provider         *provider // nil without OIDC
	sessions, logins *cookie
	signOuts         signOuts
}

// session is the content of the session cookie. Either TokenHash or User is set.
type session struct {
	ID        string
	Expires   int64  // Unix seconds
	TokenHash []byte `json:",omitempty"`
	User      *user  `json:",omitempty"`
}

// New reads the files that settings name. The settings must have passed Check. It does not contact the provider.
func New(settings Settings, guard *auth.Guard, log *slog.Logger) (*Service, error) {
	key, err := settings.sessionKey()
	if err != nil {
		return nil, err
	}
	s := &Service{guard: guard, log: log}
	if s.sessions, err = newCookie("session", key, cmp.Or(settings.SessionLifetime, defaultSessionLifetime)); err != nil {
		return nil, err
	}
	if s.logins, err = newCookie("login", key, loginLifetime); err != nil {
		return nil, err
	}
	if settings.Issuer != "" {
		if s.provider, err = newProvider(settings); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Identify names a caller by its bearer token, or else its session, or else whatever the guard accepts.
func (s *Service) Identify(r *http.Request, c auth.Caller) (auth.Identity, error) {
	if c.Token == "" {
		if id, ok := s.fromSession(r); ok {
			return id, nil
		}
	} else if s.provider != nil && isJWT(c.Token) {
		if id, err := s.guard.IdentifyTokenHash(sha256.Sum256([]byte(c.Token))); !errors.Is(err, auth.ErrBadToken) {
			return id, err
		}
		u, err := s.provider.verify(r.Context(), c.Token, "")
		if err != nil {
			return auth.Identity{}, err
		}
		return s.provider.identity(u)
	}
	return s.guard.Identify(c)
}

func (s *Service) startSession(w http.ResponseWriter, secure bool, content session) error {
	content.ID = rand.Text()
	content.Expires = time.Now().Add(s.sessions.lifetime).Unix()
	return s.sessions.write(w, secure, content)
}

func (s *Service) readSession(r *http.Request) (current session, valid bool) {
	valid = s.sessions.read(r, &current) && time.Now().Unix() < current.Expires
	return current, valid
}

// fromSession treats a session that was signed out, or whose token or role was removed, like a missing one.
func (s *Service) fromSession(r *http.Request) (auth.Identity, bool) {
	current, valid := s.readSession(r)
	if !valid {
		return auth.Identity{}, false
	}
	ended, err := s.signOuts.contains(r.Context(), current.ID)
	if ended {
		return auth.Identity{}, false
	}
	id, ok := s.identityOf(current)
	if err != nil && auth.Need(id, auth.RoleViewer) == nil {
		// The console must be able to show this outage, but an unchecked session may change nothing.
		s.log.Warn("the sign-outs cannot be read, so this session is limited to the viewer role", "who", id.Name, "err", err)
		id.Role = auth.RoleViewer
	}
	return id, ok
}

func (s *Service) identityOf(current session) (auth.Identity, bool) {
	if len(current.TokenHash) == sha256.Size {
		id, err := s.guard.IdentifyTokenHash([sha256.Size]byte(current.TokenHash))
		return id, err == nil
	}
	if current.User == nil || s.provider == nil || current.User.Issuer != s.provider.Issuer {
		return auth.Identity{}, false
	}
	id, err := s.provider.identity(*current.User)
	return id, err == nil
}

// browserLogin reports whether /auth/login is configured.
func (s *Service) browserLogin() bool { return s.provider != nil && s.provider.RedirectURL != "" }

func (s *Service) audit(r *http.Request, act string, id auth.Identity) {
	s.log.Info("audit", "act", act, "who", id.Name, "role", id.Role.String(), "how", id.How, "mfa_at", id.MFAAt, "from", r.RemoteAddr)
}
