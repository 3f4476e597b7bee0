package engine

import (
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// TenantSeparator separates the names in Request.Tenants.
const TenantSeparator = "\x00"

// refusedByTenant answers p with an error if s belongs to another tenant. A transaction without a tenant is open to all:
// its tenant was trimmed or lost in a failover, and its owner's retry must still get the outcome.
func (p *pending) refusedByTenant(s *txn.State) bool {
	if p.req.Tenants == "" || s.Tenant == "" {
		return false
	}
	for name := range strings.SplitSeq(p.req.Tenants, TenantSeparator) {
		if name == s.Tenant {
			return false
		}
	}
	p.finish(answer{err: &txn.Error{Code: txn.CodeInvalid, Gid: p.req.Gid, Text: anotherTenant}})
	return true
}

const anotherTenant = "it belongs to another tenant"

// RefusedByTenant reports whether err refuses a request for another tenant's transaction.
func RefusedByTenant(err error) bool {
	refusal, ok := errors.AsType[*txn.Error](err)
	return ok && refusal.Text == anotherTenant
}
