package signin

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
)

// Settings are the --oidc-* and --session-* flags. OIDC is off if Issuer is empty.
type Settings struct {
	Issuer, ClientID, ClientSecretFile, RedirectURL, CAFile string

	Scopes                 []string
	TrustedClients         []string
	NameClaim, GroupsClaim string
	Roles                  []string // GROUP=ROLE
	MFAMethods, MFAClasses []string // amr and acr values

	SessionKeyFile  string
	SessionLifetime time.Duration
}

const minSessionKeyLength = 32

// Check reports every invalid setting under its flag's name. It does not contact the provider.
func (s Settings) Check(report func(key string, problem error)) {
	check := func(key string, err error) {
		if err != nil {
			report(key, err)
		}
	}
	_, err := s.sessionKey()
	check("session-key-file", err)
	if s.SessionLifetime != 0 && s.SessionLifetime < time.Minute {
		report("session-lifetime", fmt.Errorf("%v is shorter than a minute", s.SessionLifetime))
	}
	if s.Issuer == "" {
		if s.ClientID+s.ClientSecretFile+s.RedirectURL+s.CAFile != "" || len(s.Roles)+len(s.Scopes)+len(s.MFAMethods)+len(s.MFAClasses) > 0 {
			report("oidc-issuer", errors.New("it is required by the other --oidc settings"))
		}
		return
	}
	check("oidc-issuer", checkURL(s.Issuer))
	for key, value := range map[string]string{"oidc-client-id": s.ClientID, "oidc-name-claim": s.NameClaim, "oidc-groups-claim": s.GroupsClaim} {
		if value == "" {
			report(key, errors.New("it is required with --oidc-issuer"))
		}
	}
	_, err = secret.Read(s.ClientSecretFile)
	check("oidc-client-secret-file", err)
	_, err = parseRoles(s.Roles)
	check("oidc-roles", err)
	if s.CAFile != "" {
		_, err = auth.LoadPool(s.CAFile)
		check("oidc-ca", err)
	}
	if s.RedirectURL == "" {
		return
	}
	check("oidc-redirect-url", checkURL(s.RedirectURL))
	if !strings.HasSuffix(s.RedirectURL, callbackPath) {
		report("oidc-redirect-url", errors.New("it must end with "+callbackPath))
	}
	if s.SessionKeyFile == "" {
		report("session-key-file", errors.New("it is required with --oidc-redirect-url; create it with: openssl rand -base64 32"))
	}
}

// checkURL accepts HTTPS, and HTTP on loopback.
func checkURL(raw string) error {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("it must be an absolute URL without credentials, query or fragment")
	}
	ip, err := netip.ParseAddr(u.Hostname())
	loopback := u.Hostname() == "localhost" || err == nil && ip.IsLoopback()
	if u.Scheme == "https" || u.Scheme == "http" && loopback {
		return nil
	}
	return errors.New("it must use https, or http on loopback")
}

// sessionKey returns the configured secret, or a random one if there is no file.
func (s Settings) sessionKey() (string, error) {
	if s.SessionKeyFile == "" {
		return rand.Text(), nil
	}
	key, err := secret.Read(s.SessionKeyFile)
	if err == nil && len(key) < minSessionKeyLength {
		err = fmt.Errorf("%s has fewer than %d characters; create it with: openssl rand -base64 32", s.SessionKeyFile, minSessionKeyLength)
	}
	return key, err
}

func parseRoles(entries []string) (map[string]auth.Role, error) {
	if len(entries) == 0 {
		return nil, errors.New("map at least one group to a role, such as sre=admin")
	}
	roles := map[string]auth.Role{}
	for _, entry := range entries {
		at := strings.LastIndexByte(entry, '=')
		role, ok := auth.ParseRole(entry[at+1:])
		if at < 1 || !ok || role == auth.RoleApplication {
			return nil, fmt.Errorf("%q is not GROUP=ROLE with the role viewer, operator or admin", entry)
		}
		if _, twice := roles[entry[:at]]; twice {
			return nil, fmt.Errorf("the group %q is listed twice", entry[:at])
		}
		roles[entry[:at]] = role
	}
	return roles, nil
}
