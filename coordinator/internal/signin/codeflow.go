package signin

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

// pendingLogin ties a callback to the browser that started the login.
type pendingLogin struct {
	State, Nonce, Verifier string
	MFA                    bool
	StartedAt              int64
}

const notConfigured = "Browser sign-in with OIDC is not configured. Set --oidc-issuer and --oidc-redirect-url, or sign in with a token."

// login starts the authorization code flow.
func (s *Service) login(w http.ResponseWriter, r *http.Request) {
	if !s.browserLogin() {
		http.Error(w, notConfigured, http.StatusNotFound)
		return
	}
	config, err := s.provider.oauth(r.Context())
	if err != nil {
		s.refuseLogin(w, r, auth.Identity{}, err)
		return
	}
	pending := pendingLogin{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), MFA: r.URL.Query().Get("mfa") == "1", StartedAt: time.Now().Unix()}
	options := []oauth2.AuthCodeOption{oidc.Nonce(pending.Nonce), oauth2.S256ChallengeOption(pending.Verifier)}
	if pending.MFA {
		options = append(options, oauth2.SetAuthURLParam("max_age", "0"), oauth2.SetAuthURLParam("prompt", "login"))
		if classes := s.provider.MFAClasses; len(classes) > 0 {
			options = append(options, oauth2.SetAuthURLParam("acr_values", strings.Join(classes, " ")))
		}
	}
	if err := s.logins.write(w, s.secure(r), pending); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	http.Redirect(w, r, config.AuthCodeURL(pending.State, options...), http.StatusFound)
}

// callback completes the flow and starts a session.
func (s *Service) callback(w http.ResponseWriter, r *http.Request) {
	if !s.browserLogin() {
		http.Error(w, notConfigured, http.StatusNotFound)
		return
	}
	var pending pendingLogin
	if !s.logins.read(r, &pending) || subtle.ConstantTimeCompare([]byte(pending.State), []byte(r.URL.Query().Get("state"))) != 1 {
		s.refuseLogin(w, r, auth.Identity{}, errors.New("this sign-in has expired, or was started in another browser or at another host name; sign in again"))
		return
	}
	s.logins.clear(w, s.secure(r))
	u, err := s.redeem(r, pending)
	if err != nil {
		s.refuseLogin(w, r, auth.Identity{}, err)
		return
	}
	id, err := s.provider.identity(u)
	if err == nil && pending.MFA && u.MFAAt < pending.StartedAt-int64(clockSkew.Seconds()) {
		err = errors.New("the provider did not report a new multi-factor login; use a second factor, or check --oidc-mfa-amr and --oidc-mfa-acr")
	}
	if err == nil {
		err = s.startSession(w, s.secure(r), session{User: &u})
	}
	if err != nil {
		s.refuseLogin(w, r, id, err)
		return
	}
	s.audit(r, "sign in", id)
	// http.Redirect would make the location absolute, which loses a proxy's path prefix.
	w.Header().Set("Location", "../console/")
	w.WriteHeader(http.StatusSeeOther)
}

// redeem exchanges the authorization code for a verified user.
func (s *Service) redeem(r *http.Request, pending pendingLogin) (user, error) {
	query := r.URL.Query()
	if code := query.Get("error"); code != "" {
		return user{}, fmt.Errorf("the provider refused the sign-in: %.100q %.300q", code, query.Get("error_description"))
	}
	config, err := s.provider.oauth(r.Context())
	if err != nil {
		return user{}, err
	}
	token, err := config.Exchange(oidc.ClientContext(r.Context(), s.provider.client), query.Get("code"), oauth2.VerifierOption(pending.Verifier))
	if err != nil {
		return user{}, fmt.Errorf("the authorization code could not be redeemed: %.300s", err)
	}
	raw, ok := token.Extra("id_token").(string)
	if !ok {
		return user{}, errors.New("the provider returned no ID token; allow the openid scope for this client")
	}
	return s.provider.verify(r.Context(), raw, pending.Nonce)
}

// refuseLogin answers in plain text, because the browser shows the response as a page.
func (s *Service) refuseLogin(w http.ResponseWriter, r *http.Request, id auth.Identity, err error) {
	s.guard.AuditRefusal(r, id, err)
	status := http.StatusUnauthorized
	if errors.Is(err, auth.ErrForbidden) {
		status = http.StatusForbidden
	} else if errors.Is(err, auth.ErrUnavailable) {
		status = http.StatusServiceUnavailable
	}
	http.Error(w, "Sign-in failed: "+err.Error(), status)
}

func (s *Service) secure(r *http.Request) bool {
	return overHTTPS(r) || strings.HasPrefix(s.provider.RedirectURL, "https://")
}
