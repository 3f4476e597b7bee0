package config

import "github.com/lockstep-tx/lockstep/coordinator/internal/signin"

// SignIn returns the settings for OIDC and browser sessions.
func (c *Config) SignIn() signin.Settings {
	return signin.Settings{
		Issuer: c.OidcIssuer, ClientID: c.OidcClientId, ClientSecretFile: c.OidcClientSecretFile, RedirectURL: c.OidcRedirectUrl, CAFile: c.OidcCa,
		Scopes: c.OidcScopes, NameClaim: c.OidcNameClaim, GroupsClaim: c.OidcGroupsClaim, Roles: c.OidcRoles, MFAMethods: c.OidcMfaAmr, MFAClasses: c.OidcMfaAcr,
		SessionKeyFile: c.SessionKeyFile, SessionLifetime: c.SessionLifetime, TrustedClients: c.OidcTrustedClients,
	}
}

func (c *Config) checkSignInSettings(bad func(key, format string, args ...any)) {
	c.SignIn().Check(func(key string, problem error) { bad(key, "%v", problem) })
}
