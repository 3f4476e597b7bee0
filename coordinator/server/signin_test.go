package server

import (
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/signin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/signin/signintest"
)

// browser keeps cookies and does not follow redirects.
type browser struct {
	t *testing.T
	*http.Client
}

func newBrowser(t *testing.T) browser {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	client := web(t, nil)
	client.Jar, client.CheckRedirect = jar, func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return browser{t, client}
}

// expect sends a request such as "GET /v1/status" to the admin address and checks the status and a part of the body.
func (b browser) expect(p *process, request, token, body string, status int, text string) http.Header {
	b.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	code, header, got := ask(b.t, b.Client, method, "http://"+p.addr.Admin+path, token, body)
	if code != status || !strings.Contains(got, text) {
		b.t.Fatalf("%s: got %d %s, want %d %s", request, code, got, status, text)
	}
	return header
}

func (b browser) session(p *process) (status signin.Status) {
	b.t.Helper()
	_, _, body := ask(b.t, b.Client, http.MethodGet, "http://"+p.addr.Admin+"/auth/session", "", "")
	if err := json.Unmarshal([]byte(body), &status); err != nil {
		b.t.Fatal(body, err)
	}
	return status
}

func TestOIDCSignIn(t *testing.T) {
	t.Parallel()
	provider := signintest.Start(t, "http://localhost/proxy/auth/callback", signintest.Users{
		"ann": {"groups": []string{"staff", "sre"}, "acr": "gold"},
		"bob": {"groups": "staff"},
		"eve": {"groups": []string{"sales"}},
	})
	token, line := auth.NewToken(auth.RoleViewer, "robot")
	tokens := filepath.Join(t.TempDir(), "tokens")
	put(t, tokens, line)
	provider.Down.Store(true)
	flags := append(provider.Flags(), "--oidc-roles=sre=admin,staff=viewer", "--oidc-mfa-acr=gold")
	first, second := serve(t, flags...), serve(t, append(flags, "--tokens", tokens)...)
	authURL := func(b browser, query string) string {
		return b.expect(first, "GET /auth/login"+query, "", "", 302, "").Get("Location")
	}
	callback := func(authURL, name string) string {
		return "GET /auth/callback?" + provider.Authorize(authURL, name).RawQuery
	}

	t.Run("provider outage", func(t *testing.T) {
		defer provider.Down.Store(false)
		b := newBrowser(t)
		b.expect(second, "GET /auth/login", "", "", 503, "identity provider is unavailable")
		b.expect(second, "GET /v1/status", "a.b.c", "", 503, "identity provider is unavailable")
		b.expect(second, "GET /v1/status", token, "", 200, "")
	})
	t.Run("anonymous callers", func(t *testing.T) {
		b := newBrowser(t)
		b.expect(first, "GET /v1/status", "", "", 401, "")
		if got := b.session(first); got != (signin.Status{Role: "none", OIDC: true}) {
			t.Errorf("session: %+v", got)
		}
		conn, err := grpc.NewClient(first.addr.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		for _, method := range []string{nativeService + "NewGid", peerService + "ListLive"} {
			if admitsRPC(t, conn, method) {
				t.Errorf("%s is open", method)
			}
		}
	})
	t.Run("bearer tokens", func(t *testing.T) {
		b := newBrowser(t)
		ann, bob := provider.IDToken(signintest.ClientID, "ann"), provider.IDToken(signintest.ClientID, "bob")
		b.expect(second, "POST /v1/authorize", ann, "", 200, "")
		b.expect(first, "GET /v1/status", bob, "", 200, "")
		b.expect(first, "POST /v1/authorize", bob, "", 403, "bob@example.com (viewer)")
		b.expect(first, "GET /v1/status", provider.IDToken(signintest.ClientID, "eve"), "", 403, "eve@example.com has no role")
		b.expect(first, "GET /v1/status", provider.IDToken(signintest.OtherClientID, "ann"), "", 401, "audience")
		b.expect(first, "GET /v1/status", ann[:strings.LastIndex(ann, ".")]+bob[strings.LastIndex(bob, "."):], "", 401, "signature")
		if strings.Contains(first.log.String(), bob) {
			t.Error("the log contains an ID token")
		}
	})
	t.Run("multi-factor login across coordinators", func(t *testing.T) {
		b := newBrowser(t)
		start := authURL(b, "?mfa=1")
		for _, parameter := range []string{"max_age=0", "acr_values=gold", "code_challenge_method=S256"} {
			if !strings.Contains(start, parameter) {
				t.Errorf("%s lacks %s", start, parameter)
			}
		}
		header := b.expect(second, callback(start, "ann"), "", "", 303, "")
		if header.Get("Location") != "../console/" || !strings.Contains(header.Values("Set-Cookie")[1], "HttpOnly; SameSite=Lax") {
			t.Errorf("callback headers: %v", header)
		}
		got := b.session(first)
		if got.MFAAt == 0 || got != (signin.Status{Authenticated: true, Name: "ann@example.com", Role: "admin", How: "oidc", OIDC: true, MFAAt: got.MFAAt}) {
			t.Errorf("session: %+v", got)
		}
		b.expect(first, "POST /v1/authorize", "", "", 200, "")
		b.expect(first, "POST /auth/logout", "", "", 200, "")
		b.expect(first, "GET /v1/status", "", "", 401, "")
	})
	t.Run("password login", func(t *testing.T) {
		b := newBrowser(t)
		b.expect(first, callback(authURL(b, "?mfa=1"), "bob"), "", "", 401, "multi-factor")
		b.expect(first, callback(authURL(b, ""), "bob"), "", "", 303, "")
		if got := b.session(first); got.Role != "viewer" || got.MFAAt != 0 {
			t.Errorf("session: %+v", got)
		}
	})
	t.Run("refused logins", func(t *testing.T) {
		b := newBrowser(t)
		b.expect(first, callback(authURL(b, ""), "eve"), "", "", 403, "has no role")
		for parameter, text := range map[string]string{"state": "another browser", "nonce": "nonce differs", "code_challenge": "could not be redeemed"} {
			start, err := url.Parse(authURL(b, ""))
			if err != nil {
				t.Fatal(err)
			}
			query := start.Query()
			query.Set(parameter, "changed")
			start.RawQuery = query.Encode()
			b.expect(first, callback(start.String(), "ann"), "", "", 401, text)
		}
		b.expect(first, "GET /v1/status", "", "", 401, "")
	})
}

func TestTokenSessionEndsWithItsToken(t *testing.T) {
	t.Parallel()
	token, line := auth.NewToken(auth.RoleOperator, "ann")
	application, applicationLine := auth.NewToken(auth.RoleApplication, "shop")
	tokens := filepath.Join(t.TempDir(), "tokens")
	put(t, tokens, line+"\n"+applicationLine)
	p, b := serve(t, "--tokens", tokens), newBrowser(t)
	b.expect(p, "GET /auth/login", "", "", 404, "not configured")
	b.expect(p, "POST /auth/token", "", token, 400, "must be JSON")
	b.expect(p, "POST /auth/token", "", `{"token":"wrong"}`, 401, "not known")
	b.expect(p, "POST /auth/token", "", `{"token":"`+application+`"}`, 403, "viewer")
	b.expect(p, "POST /auth/token", "", `{"token":"`+token+`"}`, 200, `"name":"ann"`)
	b.expect(p, "POST /v1/authorize", "", "", 200, "")
	put(t, tokens, applicationLine)
	eventually(t, "the session ends", func() bool { return !b.session(p).Authenticated })
	b.expect(p, "GET /v1/status", "", "", 401, "")
}

func TestOpenServerRefusesCrossOriginWrites(t *testing.T) {
	t.Parallel()
	p, b := serve(t), newBrowser(t)
	if got := b.session(p); got != (signin.Status{Authenticated: true, Name: "anonymous", Role: "admin", How: "loopback"}) {
		t.Errorf("session: %+v", got)
	}
	for site, want := range map[string]int{"same-origin": 200, "same-site": 403, "cross-site": 403} {
		for _, path := range []string{"/v1/authorize", "/auth/logout"} {
			request, err := http.NewRequest(http.MethodPost, "http://"+p.addr.Admin+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set("Sec-Fetch-Site", site)
			response, err := b.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			if err := response.Body.Close(); err != nil || response.StatusCode != want {
				t.Errorf("%s %s: got %d, %v", site, path, response.StatusCode, err)
			}
		}
	}
}

func TestSignInSettingsAreChecked(t *testing.T) {
	const valid = "--oidc-issuer=https://localhost --oidc-client-id=x --oidc-roles=sre=admin "
	for flags, want := range map[string]string{
		"--oidc-client-id=x":                        "oidc-issuer: it is required",
		"--oidc-issuer=https://localhost":           "oidc-roles: map at least one",
		valid + "--oidc-issuer=http://idp.example":  "oidc-issuer: it must use https",
		valid + "--oidc-roles=shop=application":     "is not GROUP=ROLE",
		valid + "--oidc-redirect-url=https://a/b":   "must end with /auth/callback",
		valid + "--oidc-redirect-url=https://a/b/c": "session-key-file: it is required",
	} {
		if err := parse(t, strings.Fields(flags)...).Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", flags, err, want)
		}
	}
	if err := parse(t, strings.Fields(valid+"--admin-addr=0.0.0.0:1")...).Check(); err == nil || strings.Contains(err.Error(), "tokens:") {
		t.Errorf("off loopback, OIDC should need TLS but no other credentials: %v", err)
	}
}

func TestSigningOutEndsCopiesOfTheSessionInEveryRegion(t *testing.T) {
	t.Parallel()
	token, line := auth.NewToken(auth.RoleAdmin, "ann")
	tokens, key := filepath.Join(t.TempDir(), "tokens"), filepath.Join(t.TempDir(), "key")
	put(t, tokens, line)
	put(t, key, strings.Repeat("k", 32))
	flags, ca, _ := securedFlags(t)
	regions, _ := regionPair(t, append(flags, "--tokens", tokens, "--session-key-file", key)...)
	send := func(b browser, region, path string) int {
		b.Transport = web(t, ca.client()).Transport
		code, _, _ := ask(t, b.Client, http.MethodPost, "https://"+regions[region].addr.Admin+path, "", `{"token":"`+token+`"}`)
		return code
	}
	original, copied, other, site := newBrowser(t), newBrowser(t), newBrowser(t), &url.URL{Scheme: "https", Host: "127.0.0.1"}
	send(original, "east", "/auth/token")
	send(other, "east", "/auth/token")
	copied.Jar.SetCookies(site, original.Jar.Cookies(site))
	got := [4]int{send(copied, "west", "/v1/authorize"), send(original, "east", "/auth/logout"), send(copied, "east", "/v1/authorize"), send(other, "east", "/v1/authorize")}
	if got != [4]int{200, 200, 401, 200} {
		t.Fatalf("the copy, the sign-out, the copy again and another session get %v", got)
	}
	eventually(t, "west refuses the copy", func() bool { return send(copied, "west", "/v1/authorize") == http.StatusUnauthorized })
}
