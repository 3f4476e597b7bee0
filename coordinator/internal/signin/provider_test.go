package signin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestClaims(t *testing.T) {
	p, err := newProvider(Settings{ClientID: "lockstep", TrustedClients: []string{"cli"}, NameClaim: "email", GroupsClaim: "groups", Roles: []string{"sre=admin"}})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		claims  map[string]any
		mfaAt   int64
		problem string
	}{
		"second factor":       {claims: map[string]any{"email": "a@b", "amr": []any{"pwd", "mfa"}, "auth_time": 100.0}, mfaAt: 100},
		"password only":       {claims: map[string]any{"email": "a@b", "amr": []any{"pwd"}, "auth_time": 100.0}},
		"no login time":       {claims: map[string]any{"email": "a@b", "amr": []any{"mfa"}}},
		"future login time":   {claims: map[string]any{"email": "a@b", "amr": []any{"mfa"}, "auth_time": 1e12}},
		"another application": {claims: map[string]any{"email": "a@b", "aud": "lockstep", "azp": "wiki"}, problem: "wiki"},
		"unknown recipient":   {claims: map[string]any{"email": "a@b", "aud": []any{"lockstep", "wiki"}}, problem: "wiki"},
		"access token":        {claims: map[string]any{"email": "a@b", "azp": "lockstep", "typ": "Bearer"}, problem: "access token"},
		"trusted client":      {claims: map[string]any{"email": "a@b", "aud": []any{"lockstep", "project"}, "azp": "cli"}},
		"no name":             {claims: map[string]any{"sub": "1"}, problem: "--oidc-name-claim"},
		"unverified address":  {claims: map[string]any{"email": "a@b", "email_verified": false}, problem: "not verified"},
	} {
		u, err := p.userOf(c.claims)
		if u.MFAAt != c.mfaAt || (err != nil) != (c.problem != "") || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("%s: got %+v, %v", name, u, err)
		}
	}
}

func TestCookieExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newCookie("session", "secret", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		response, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		if err := c.write(response, true, "value"); err != nil {
			t.Fatal(err)
		}
		request.AddCookie(response.Result().Cookies()[0])
		var value string
		if !c.read(request, &value) || value != "value" {
			t.Fatalf("a new cookie reads as %q", value)
		}
		time.Sleep(time.Hour + time.Second)
		if c.read(request, &value) {
			t.Error("an expired cookie is accepted")
		}
	})
}
