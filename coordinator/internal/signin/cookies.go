package signin

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/securecookie"
)

// cookie stores one value in the browser, encrypted and authenticated, for a limited time.
type cookie struct {
	name     string
	lifetime time.Duration
	codec    *securecookie.SecureCookie
}

func newCookie(purpose, secret string, lifetime time.Duration) (*cookie, error) {
	keys, err := hkdf.Key(sha256.New, []byte(secret), nil, "lockstep cookie v1 "+purpose, 68)
	if err != nil {
		return nil, fmt.Errorf("deriving the cookie keys: %w", err)
	}
	codec := securecookie.New(keys[:32], keys[32:64]).MaxAge(int(lifetime.Seconds())).SetSerializer(securecookie.JSONEncoder{})
	// Browsers share cookies between ports. The suffix keeps deployments on one host from overwriting each other's.
	return &cookie{name: fmt.Sprintf("lockstep_%s_%x", purpose, keys[64:]), lifetime: lifetime, codec: codec}, nil
}

// read reports whether the request has a valid, unexpired cookie, and decodes it into value.
func (c *cookie) read(r *http.Request, value any) bool {
	sent, err := r.Cookie(c.name)
	return err == nil && c.codec.Decode(c.name, sent.Value, value) == nil
}

func (c *cookie) write(w http.ResponseWriter, secure bool, value any) error {
	encoded, err := c.codec.Encode(c.name, value)
	if err != nil {
		return fmt.Errorf("encoding the cookie: %w", err)
	}
	c.set(w, secure, encoded, int(c.lifetime.Seconds()))
	return nil
}

func (c *cookie) clear(w http.ResponseWriter, secure bool) { c.set(w, secure, "", -1) }

func (c *cookie) set(w http.ResponseWriter, secure bool, value string, maxAge int) {
	// Lax, because the provider's redirect back to the callback is a cross-site navigation.
	http.SetCookie(w, &http.Cookie{Name: c.name, Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, Secure: secure, SameSite: http.SameSiteLaxMode})
}

// overHTTPS reports whether the browser uses HTTPS, possibly to a proxy.
func overHTTPS(r *http.Request) bool {
	return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" || strings.HasPrefix(r.Header.Get("Origin"), "https://")
}
