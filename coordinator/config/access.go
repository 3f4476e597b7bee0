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
	if c.RegionsFile == "" && len(c.ParticipantTenants) == 0 {
		warnings = append(warnings, "participant-tenants is empty: every caller may use every participant (docs/access.md)")
	} else if !c.RegisteredOnly {
		warnings = append(warnings, "registered-only is off: a caller can bypass a participant's tenants through another host name (docs/access.md)")
	}
	if c.QuotedKeys == "auto" && (!c.Embedded || c.RegionsFile != "") {
		warnings = append(warnings, `quoted-keys is auto: a request with the key "k" runs again under k; set it to unquote once every coordinator is upgraded (docs/http-api.md)`)
	}
	return warnings
}
