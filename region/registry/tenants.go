package registry

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"
)

// This file decides whether a tenant may use a branch URL.

// AnyTenant in Participant.Tenants admits every tenant.
const AnyTenant = "*"

// Admits reports whether a tenant may use the participant.
func (p *Participant) Admits(tenant string) bool {
	return len(p.Tenants) == 0 || slices.Contains(p.Tenants, tenant) || slices.Contains(p.Tenants, AnyTenant)
}

func (p *Participant) checkTenants() error {
	for _, tenant := range p.Tenants {
		if tenant == "" || tenant != strings.TrimSpace(tenant) || strings.ContainsFunc(tenant, unicode.IsControl) {
			return fmt.Errorf("tenants: %q is not a tenant's name", tenant)
		}
	}
	return nil
}

// site is a participant's current or former endpoint in normal form.
type site struct {
	address string
	owner   *Participant
	// contains is set if another participant's site is at or below this one.
	contains bool
}

func (t *Table) indexSites() {
	for _, b := range t.bases {
		owner := &t.list[b.p]
		t.sites = append(t.sites, site{address: normalize(b.prefix), owner: owner})
		t.restricted = t.restricted || !owner.Admits("")
	}
	slices.SortStableFunc(t.sites, func(a, b site) int { return len(b.address) - len(a.address) })
	for i, outer := range t.sites {
		t.sites[i].contains = slices.ContainsFunc(t.sites, func(inner site) bool {
			return inner.owner != outer.owner && strings.HasPrefix(inner.address, outer.address)
		})
	}
}

var errUnregistered = errors.New("the URL belongs to no registered participant")

// Admit returns an error unless the tenant may use every participant that a branch URL can reach.
// With registeredOnly, the URL must also belong to a participant. An empty URL is never called and passes.
func (t *Table) Admit(tenant, branchURL string, registeredOnly bool) error {
	if branchURL == "" || !t.restricted && !registeredOnly {
		return nil
	}
	p, rest := t.Split(branchURL)
	switch {
	case p == nil && (registeredOnly || strings.HasPrefix(branchURL, Scheme)):
		// A branch with an unknown name waits, and would run unchecked once that name is registered.
		return errUnregistered
	case p == nil:
		return t.admitAddress(tenant, branchURL)
	case !p.Admits(tenant):
		return forbidden(tenant, p)
	case !strings.ContainsAny(rest, `.%`) && !slices.ContainsFunc(t.sites, func(s site) bool { return s.contains }):
		return nil // The path cannot leave the participant's endpoints.
	}
	for _, endpoint := range p.Endpoints {
		if err := t.admitAddress(tenant, baseOf(endpoint)+rest); err != nil {
			return err
		}
	}
	return nil
}

// admitAddress checks the participants with the longest endpoint that contains an absolute URL.
func (t *Table) admitAddress(tenant, absolute string) error {
	address, longest := normalize(absolute), 0
	for _, s := range t.sites {
		if len(s.address) < longest || !strings.HasPrefix(address, s.address) {
			continue
		}
		if !s.owner.Admits(tenant) {
			return forbidden(tenant, s.owner)
		}
		longest = len(s.address)
	}
	return nil
}

func forbidden(tenant string, p *Participant) error {
	return fmt.Errorf("tenant %q may not use the participant %s", tenant, p.Name)
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

// normalize returns HOST:PORT/PATH/, which is equal for spellings that a server may treat alike. It cannot see DNS aliases.
func normalize(address string) string {
	address = strings.TrimPrefix(address, "dns:///")
	if !strings.Contains(strings.SplitN(address, "?", 2)[0], "://") {
		address = "grpc://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return address + "/" // Not a URL, such as a list of registry hosts. It matches only as written.
	}
	host := strings.TrimSuffix(u.Hostname(), ".")
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
		if ip.IsLoopback() || ip.IsUnspecified() {
			host = "localhost"
		}
	}
	segments := strings.Split(strings.ReplaceAll(u.Path, `\`, "/"), "/")
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";") // Servlet containers drop path parameters.
	}
	port := cmp.Or(strings.TrimLeft(u.Port(), "0"), defaultPorts[u.Scheme])
	return strings.ToLower(host + ":" + port + strings.TrimSuffix(path.Clean("/"+strings.Join(segments, "/")), "/") + "/")
}
