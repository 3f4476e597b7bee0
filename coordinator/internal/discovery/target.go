// Package discovery resolves gRPC branch addresses, including those of go-zero and Kratos, and registers the coordinator in
// etcd or Consul. docs/reference/dtm.md lists the address forms.
package discovery

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
)

// Kind says how a target's servers are found.
type Kind int

// The kinds of target.
const (
	DNS    Kind = iota // Hosts is one host:port
	Direct             // Hosts lists the servers
	Etcd               // Hosts lists etcd's members, and Name is a go-zero key
	Consul             // Hosts is the agent, and Name is the service
	Kratos             // Name is a service in the coordinator's own registry
)

// Target is a set of interchangeable gRPC servers, or a registry.
type Target struct {
	Kind Kind
	// Hosts is a comma-separated list of host:port.
	Hosts, Name string
	TLS         bool
	// Balanced spreads calls over all addresses of a DNS name. The other kinds always do.
	Balanced bool

	user, password, token, tag, datacenter string
	// registryTLS and registryCA are set only for the operator's registry. A branch address must not name a file.
	registryTLS bool
	registryCA  string
}

// Parse splits a gRPC branch address into its target and method. Its errors do not quote credentials.
func Parse(address string) (t Target, method string, err error) {
	address, t.TLS = strings.CutPrefix(address, "grpcs://")
	scheme, rest, hasScheme := strings.Cut(address, "://")
	if !hasScheme {
		hosts, method, ok := strings.Cut(address, "/")
		if t.Hosts = hosts; !ok {
			return t, "", fmt.Errorf("bad url: '%.200s'. no '/' found", address)
		}
		if method == "" || t.checkHosts() != nil {
			return t, "", fmt.Errorf("%.200q is no gRPC address: write host:port/package.Service/Method, behind grpcs:// over TLS", address)
		}
		return t, "/" + method, nil
	}
	// Clients append the method to a target that may have a query, so this is not a URL.
	cut := strings.LastIndexByte(rest[:max(0, strings.LastIndexByte(rest, '/'))], '/')
	if cut <= 0 || strings.HasSuffix(rest, "/") || t.TLS {
		return t, "", fmt.Errorf("the address with the scheme %.20q must be a gRPC target followed by /package.Service/Method", scheme)
	}
	if t, err = parseTarget(scheme, rest[:cut]); err == nil && t.Kind >= Etcd && t.Name == "" {
		err = fmt.Errorf("the %s address names no service", scheme)
	}
	return t, rest[cut:], err
}

// ParseRegistry parses etcd://HOSTS or consul://HOST, with optional credentials.
func ParseRegistry(address string) (Target, error) {
	scheme, rest, _ := strings.Cut(address, "://")
	t, err := parseTarget(scheme, rest)
	if t.Kind != Etcd && t.Kind != Consul || t.Name != "" {
		err = errors.New("write etcd://HOST:PORT[,HOST:PORT] or consul://HOST:PORT")
	}
	if err == nil {
		err = t.parseRegistryTLS(rest)
	}
	return t, err
}

func parseTarget(scheme, rest string) (t Target, err error) {
	rest, rawQuery, _ := strings.Cut(rest, "?")
	authority, path, _ := strings.Cut(rest, "/")
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return t, errors.New("the target's query is not valid")
	}
	t.user, t.password, t.token, t.tag, t.datacenter = query.Get("user"), query.Get("password"), query.Get("token"), query.Get("tag"), query.Get("dc")
	if at := strings.LastIndexByte(authority, '@'); at >= 0 {
		credentials, err := url.Parse("//" + authority[:at] + "@host")
		if err != nil {
			return t, errors.New("the target's credentials are not percent-encoded")
		}
		t.user, authority = credentials.User.Username(), authority[at+1:]
		t.password, _ = credentials.User.Password()
	}
	switch scheme {
	case "dns", "passthrough":
		if t.Hosts, t.Balanced = path, true; authority != "" {
			return t, errors.New("a target cannot choose a DNS server; write dns:///host:port")
		}
	case "k8s":
		service, port, ok := strings.Cut(path, ":")
		if !ok || service == "" {
			return t, errors.New("write k8s://namespace/service:port; DNS cannot supply the port")
		}
		t.Hosts, t.Balanced = service+"."+cmp.Or(authority, "default")+".svc:"+port, true
	case "direct":
		t.Kind, t.Hosts = Direct, path
	case "etcd", "discov":
		if t.Kind, t.Hosts, t.Name = Etcd, authority, path; authority == "" {
			t.Hosts, t.Name = path, query.Get("key")
		}
	case "consul":
		t.Kind, t.Hosts, t.Name = Consul, authority, path
	case "discovery":
		return Target{Kind: Kratos, Name: path}, nil // Kratos ignores the authority.
	default:
		return t, fmt.Errorf("the scheme %.20q is not supported; use http, https, grpcs, direct, dns, etcd, consul, discovery, k8s, or host:port", scheme)
	}
	return t, t.checkHosts()
}

// HostList returns the addresses that the target itself names.
func (t Target) HostList() []string {
	return strings.FieldsFunc(t.Hosts, func(r rune) bool { return r == ',' })
}

func (t Target) checkHosts() error {
	hosts := []string{t.Hosts}
	if t.Kind == Direct || t.Kind == Etcd {
		hosts = strings.Split(t.Hosts, ",")
	}
	for _, address := range hosts {
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return fmt.Errorf("%.100q is not host:port", address)
		}
	}
	return nil
}
