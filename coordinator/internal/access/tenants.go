// Package access limits what a caller sees of transactions: applications are confined to their tenant, and viewers see no secrets.
package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

// The stages of moving idempotency keys from credentials to their tenant. Between them is "migrate", the default.
const (
	keysPrepare = "prepare"
	keysShared  = "shared"
)

// Tenants maps credential names to tenants. A credential that is not listed belongs to the tenant of its own name.
type Tenants struct {
	of      map[string]string
	members map[string][]string
	keys    string
}

// ParseTenants reads entries of the form CREDENTIAL=TENANT. keys is the value of --tenant-keys.
func ParseTenants(entries []string, keys string) (*Tenants, error) {
	t := &Tenants{of: map[string]string{}, members: map[string][]string{}, keys: keys}
	for _, entry := range entries {
		at := strings.LastIndexByte(entry, '=')
		credential, tenant := entry[:max(at, 0)], entry[at+1:]
		if credential == "" || credential != strings.TrimSpace(credential) || auth.CheckName(tenant) != nil {
			return nil, fmt.Errorf("%q is not CREDENTIAL=TENANT, with a tenant of one word", entry)
		}
		if _, twice := t.of[credential]; twice {
			return nil, fmt.Errorf("the credential %q is listed twice", credential)
		}
		if t.of[credential] = tenant; credential != tenant {
			t.members[tenant] = append(t.members[tenant], credential)
		}
	}
	for tenant, members := range t.members {
		if other := cmp.Or(t.of[tenant], tenant); other != tenant {
			return nil, fmt.Errorf("%q is both a tenant and a credential of the tenant %q", tenant, other)
		}
		slices.Sort(members)
	}
	return t, nil
}

// Of returns the caller's tenant.
func (t *Tenants) Of(id auth.Identity) string { return cmp.Or(t.of[id.Name], id.Name) }

// owners returns the names under which the tenant's transactions are stored. Older ones have a credential's name.
func (t *Tenants) owners(id auth.Identity) []string {
	tenant := t.Of(id)
	return append([]string{tenant}, t.members[tenant]...)
}

// KeyScope returns the name from which the gid of the caller's new idempotency keys is derived.
func (t *Tenants) KeyScope(id auth.Identity) string {
	if t.keys == keysPrepare || !t.listed(id) {
		return id.Tenant()
	}
	return t.Of(id)
}

// UsedScopes returns the names under which a key of the caller may already exist, starting with the caller's own.
// It returns nil if only KeyScope is possible.
func (t *Tenants) UsedScopes(id auth.Identity) []string {
	if t.keys == keysShared || !t.listed(id) {
		return nil
	}
	own := id.Tenant()
	return append([]string{own}, slices.DeleteFunc(t.owners(id), func(name string) bool { return name == own })...)
}

func (t *Tenants) listed(id auth.Identity) bool {
	return t.of[id.Name] != "" || t.members[id.Name] != nil
}
