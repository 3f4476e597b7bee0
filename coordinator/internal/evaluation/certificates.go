package evaluation

import (
	"net"

	"github.com/lockstep-tx/lockstep/region/localca"
)

// issue adds NAME.crt and NAME.key, valid for a year on loopback. Without an issuer it makes a CA.
func (f files) issue(issuer *localca.Credential, name, role string) (*localca.Credential, error) {
	template := localca.Loopback(name, role)
	template.DNSNames = []string{"localhost"}
	if issuer == nil {
		template = localca.Authority(name, role)
		// A browser that trusts this CA must not accept it for other sites.
		template.PermittedDNSDomains = []string{"localhost"}
		template.PermittedIPRanges = []*net.IPNet{{IP: net.IP{127, 0, 0, 0}, Mask: net.CIDRMask(8, 32)}}
	}
	issued, err := localca.Issue(issuer, template)
	if err != nil {
		return nil, err
	}
	f[name+".crt"], f[name+".key"] = string(issued.CertPEM), string(issued.KeyPEM)
	return issued, nil
}
