// Package signintest runs zitadel/oidc's example OpenID provider on loopback for tests.
package signintest

import (
	"context"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
	"golang.org/x/oauth2"
)

// The registered clients. They share one secret.
const (
	ClientID      = "lockstep"
	OtherClientID = "other"
	clientSecret  = "client-secret"
	password      = "password"
)

// Users maps each user's name to extra claims of their ID token. The email claim is NAME@example.com.
type Users map[string]map[string]any

// Provider is a running provider.
type Provider struct {
	*httptest.Server
	// Down makes every request fail with 503.
	Down atomic.Bool

	t           testing.TB
	redirectURL string
}

// Start runs a provider over HTTPS until the test ends.
func Start(t testing.TB, redirectURL string, users Users) *Provider {
	t.Helper()
	p := &Provider{Server: httptest.NewUnstartedServer(nil), t: t, redirectURL: redirectURL}
	store := storage.NewStorageWithClients(users, map[string]*storage.Client{
		ClientID:      storage.WebClient(ClientID, clientSecret, redirectURL),
		OtherClientID: storage.WebClient(OtherClientID, clientSecret, redirectURL),
	})
	router := exampleop.SetupServer("https://"+p.Listener.Addr().String(), withClaims{store, users}, slog.New(slog.DiscardHandler), false)
	p.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.Down.Load() {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		router.ServeHTTP(w, r)
	})
	p.StartTLS()
	t.Cleanup(p.Close)
	return p
}

// Flags returns a coordinator's flags for this provider, except --oidc-roles. Each call uses the same session key.
func (p *Provider) Flags() []string {
	dir := p.t.TempDir()
	flags := []string{"--oidc-issuer=" + p.URL, "--oidc-client-id=" + ClientID, "--oidc-redirect-url=" + p.redirectURL}
	for flag, content := range map[string][]byte{
		"oidc-ca":                 pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}),
		"oidc-client-secret-file": []byte(clientSecret),
		"session-key-file":        []byte("a session key that is used only in tests"),
	} {
		file := filepath.Join(dir, flag)
		if err := os.WriteFile(file, content, 0o600); err != nil {
			p.t.Fatal(err)
		}
		flags = append(flags, "--"+flag+"="+file)
	}
	return flags
}

// Authorize signs a user in at an authorization URL. It returns the URL that the provider redirects the browser to.
func (p *Provider) Authorize(authURL, name string) *url.URL {
	p.t.Helper()
	client := &http.Client{Transport: p.Client().Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	location := func(response *http.Response, err error) *url.URL {
		p.t.Helper()
		if err != nil {
			p.t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		next, err := response.Location()
		if err != nil {
			p.t.Fatalf("the provider answered %s: %v", response.Status, err)
		}
		return next
	}
	form := location(client.Get(authURL))
	done := location(client.PostForm(p.URL+form.Path, url.Values{"id": {form.Query().Get("authRequestID")}, "username": {name}, "password": {password}}))
	return location(client.Get(done.String()))
}

// IDToken signs a user in to a client and returns the ID token.
func (p *Provider) IDToken(clientID, name string) string {
	p.t.Helper()
	config := oauth2.Config{
		ClientID: clientID, ClientSecret: clientSecret, RedirectURL: p.redirectURL, Scopes: []string{"openid"},
		Endpoint: oauth2.Endpoint{AuthURL: p.URL + "/auth", TokenURL: p.URL + "/oauth/token"},
	}
	code := p.Authorize(config.AuthCodeURL("state"), name).Query().Get("code")
	token, err := config.Exchange(context.WithValue(p.t.Context(), oauth2.HTTPClient, p.Client()), code)
	if err != nil {
		p.t.Fatal(err)
	}
	return token.Extra("id_token").(string)
}

// GetUserByID implements storage.UserStore.
func (u Users) GetUserByID(name string) *storage.User {
	if _, ok := u[name]; !ok {
		return nil
	}
	return &storage.User{ID: name, Username: name, Password: password}
}

// GetUserByUsername implements storage.UserStore.
func (u Users) GetUserByUsername(name string) *storage.User { return u.GetUserByID(name) }

// ExampleClientID implements storage.UserStore.
func (Users) ExampleClientID() string { return "service" }

// withClaims adds the users' claims, because the example provider has no groups and no second factor.
type withClaims struct {
	*storage.Storage
	users Users
}

func (s withClaims) SetUserinfoFromRequest(_ context.Context, info *oidc.UserInfo, request op.IDTokenRequest, _ []string) error {
	info.Subject, info.Email = request.GetSubject(), request.GetSubject()+"@example.com"
	for claim, value := range s.users[info.Subject] {
		info.AppendClaims(claim, value)
	}
	return nil
}
