package signin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/sync/singleflight"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
)

const (
	providerTimeout = 5 * time.Second
	clockSkew       = time.Minute
)

// provider is the client of an OIDC provider. It connects on first use, so that an outage cannot prevent a start.
type provider struct {
	Settings
	secret string
	roles  map[string]auth.Role
	client *http.Client

	discovering singleflight.Group
	discovered  atomic.Pointer[oidc.Provider]
}

// user is the verified content of an ID token.
type user struct {
	Issuer  string
	Subject string
	Name    string
	Groups  []string // only those with a role, to keep the cookie small
	MFAAt   int64

	noGroupsClaim bool
}

func newProvider(s Settings) (*provider, error) {
	clientSecret, secretErr := secret.Read(s.ClientSecretFile)
	roles, rolesErr := parseRoles(s.Roles)
	tlsConfig, tlsErr := auth.Client("oidc-", s.CAFile, "", "", nil)
	if err := errors.Join(secretErr, rolesErr, tlsErr); err != nil {
		return nil, err
	}
	if len(s.MFAMethods)+len(s.MFAClasses) == 0 {
		s.MFAMethods = []string{"mfa"}
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	return &provider{Settings: s, secret: clientSecret, roles: roles, client: &http.Client{Transport: transport, Timeout: providerTimeout}}, nil
}

// discover fetches the provider's metadata until it has succeeded once.
func (p *provider) discover(ctx context.Context) (*oidc.Provider, error) {
	if found := p.discovered.Load(); found != nil {
		return found, nil
	}
	_, err, _ := p.discovering.Do("", func() (any, error) {
		found, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), p.client), p.Issuer)
		if err == nil {
			p.discovered.Store(found)
		}
		return nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %.300s; Lockstep tokens and client certificates still work", auth.ErrUnavailable, err)
	}
	return p.discovered.Load(), nil
}

func (p *provider) oauth(ctx context.Context) (*oauth2.Config, error) {
	found, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	return &oauth2.Config{
		ClientID: p.ClientID, ClientSecret: p.secret, RedirectURL: p.RedirectURL, Endpoint: found.Endpoint(),
		Scopes: append([]string{oidc.ScopeOpenID, "profile", "email"}, p.Scopes...),
	}, nil
}

// verify checks an ID token's signature, issuer, audience and expiry, and its nonce if one is given.
func (p *provider) verify(ctx context.Context, raw, nonce string) (user, error) {
	found, err := p.discover(ctx)
	if err != nil {
		return user{}, err
	}
	token, err := found.Verifier(&oidc.Config{ClientID: p.ClientID}).Verify(ctx, raw)
	if err != nil {
		return user{}, fmt.Errorf("the ID token was rejected: %.300s", err)
	}
	if nonce != "" && token.Nonce != nonce {
		return user{}, errors.New("the ID token belongs to another sign-in: its nonce differs")
	}
	var claims map[string]any
	if err := token.Claims(&claims); err != nil {
		return user{}, fmt.Errorf("the ID token's claims cannot be read: %w", err)
	}
	return p.userOf(claims)
}

// checkRecipient refuses a token that was issued to another application and only lists Lockstep among its audiences.
func (p *provider) checkRecipient(claims map[string]any) error {
	if kind, _ := claims["typ"].(string); strings.EqualFold(kind, "Bearer") {
		return errors.New("this is an access token; send an ID token")
	}
	recipients := slices.Concat(stringsOf(claims["azp"]), stringsOf(claims["client_id"]))
	if len(recipients) == 0 {
		recipients = stringsOf(claims["aud"])
	}
	for _, client := range recipients {
		if client != p.ClientID && !slices.Contains(p.TrustedClients, client) {
			return fmt.Errorf("the token was issued to the client %.100q, which is not in --oidc-trusted-clients", client)
		}
	}
	return nil
}

func (p *provider) userOf(claims map[string]any) (user, error) {
	if err := p.checkRecipient(claims); err != nil {
		return user{}, err
	}
	// There is no fallback to another claim: a person with two names could approve their own request.
	name, _ := claims[p.NameClaim].(string)
	if err := auth.CheckName(name); err != nil {
		return user{}, fmt.Errorf("the ID token's %q claim is missing or is not a single word; add it at the provider or change --oidc-name-claim", p.NameClaim)
	}
	if verified := claims["email_verified"]; p.NameClaim == "email" && (verified == false || verified == "false") {
		return user{}, fmt.Errorf("the provider has not verified the address %s", name)
	}
	subject, _ := claims["sub"].(string)
	u := user{Issuer: p.Issuer, Subject: subject, Name: name, noGroupsClaim: claims[p.GroupsClaim] == nil}
	for _, group := range stringsOf(claims[p.GroupsClaim]) {
		if p.roles[group] != auth.RoleNone {
			u.Groups = append(u.Groups, group)
		}
	}
	authTime, _ := claims["auth_time"].(float64)
	multiFactor := overlap(claims["amr"], p.MFAMethods) || overlap(claims["acr"], p.MFAClasses)
	if multiFactor && authTime > 0 && authTime <= float64(time.Now().Add(clockSkew).Unix()) {
		u.MFAAt = int64(authTime)
	}
	return u, nil
}

// identity applies the current role mapping. Its error is auth.ErrForbidden if the user has no role.
func (p *provider) identity(u user) (auth.Identity, error) {
	id := auth.Identity{Name: u.Name, How: "oidc", MFAAt: u.MFAAt}
	if u.Subject != "" {
		id.Subject = u.Issuer + " " + u.Subject
	}
	for _, group := range u.Groups {
		id.Role = max(id.Role, p.roles[group])
	}
	if id.Role == auth.RoleNone {
		return id, noRoleError{u.Name, p.GroupsClaim, u.noGroupsClaim}
	}
	return id, nil
}

type noRoleError struct {
	name, claim string
	absent      bool
}

func (e noRoleError) Error() string {
	if e.absent {
		return fmt.Sprintf("%s has no role: the ID token has no %q claim; have the provider send it, or change --oidc-scopes or --oidc-groups-claim (docs/sign-in.md)", e.name, e.claim)
	}
	return fmt.Sprintf("%s has no role: the ID token's %q claim has no group that is listed in --oidc-roles; ask an administrator for access", e.name, e.claim)
}

func (noRoleError) Unwrap() error { return auth.ErrForbidden }

// stringsOf reads a claim that is a string or a list of strings.
func stringsOf(claim any) (values []string) {
	list, ok := claim.([]any)
	if !ok {
		list = []any{claim}
	}
	for _, item := range list {
		if value, ok := item.(string); ok && value != "" {
			values = append(values, value)
		}
	}
	return values
}

func overlap(claim any, accepted []string) bool {
	return slices.ContainsFunc(stringsOf(claim), func(value string) bool { return slices.Contains(accepted, value) })
}

func isJWT(token string) bool { return strings.Count(token, ".") == 2 }
