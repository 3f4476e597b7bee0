package config

// Authenticates reports whether any kind of credential is configured.
func (c *Config) Authenticates() bool {
	return c.Tokens != "" || c.TlsClientCa != "" || c.OidcIssuer != ""
}

// AccessWarnings describes the protections that an authenticated coordinator leaves off.
func (c *Config) AccessWarnings() []string {
	if !c.Authenticates() {
		return nil
	}
	var warnings []string
	if !c.StrictAccess {
		warnings = append(warnings, "strict-access is off: viewers can read stored records, including payloads and branch credentials (docs/access.md)")
		if c.TlsClientCa != "" {
			warnings = append(warnings, "strict-access is off: a certificate with no role, or with OU=application, is an operator")
		}
	}
	if c.Keyset == "" || c.KeysetReadOnly {
		warnings = append(warnings, "encryption at rest is off: payloads and branch credentials are stored unencrypted (docs/encryption.md)")
	}
	return warnings
}
