package auth

import (
	"crypto/x509"
	"strings"
)

// Authenticated reports whether the caller has a name of its own.
func (id Identity) Authenticated() bool {
	return id.How == "token" || id.How == "certificate" || id.How == "network" || id.How == "oidc"
}

// certificateRole reads the role in a certificate's organizational units.
func (g *Guard) certificateRole(cert *x509.Certificate) Role {
	role := RoleOperator
	if g.strict && (g.own == nil || !g.own.isPeer(cert)) {
		role = RoleViewer
	}
	for _, unit := range cert.Subject.OrganizationalUnit {
		// Other letter cases only ever lower the role. Certificates with OU=application predate that role.
		if named, ok := ParseRole(unit); ok && named != RoleApplication {
			role = named
		} else if strings.EqualFold(unit, RoleViewer.String()) {
			role = RoleViewer
		} else if g.strict && strings.EqualFold(unit, RoleApplication.String()) {
			role = RoleApplication
		}
	}
	return role
}

// authorize is Need, but also admits applications to their routes.
func (g *Guard) authorize(id Identity, need Role, route string) error {
	if id.Role == RoleApplication && g.applicationRoutes[route] {
		return nil
	}
	return Need(id, need)
}
