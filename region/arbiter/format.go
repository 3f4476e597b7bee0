package arbiter

import (
	"context"

	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/format/etcdformat"
)

// CheckFormat returns format.ErrNewer if the arbiter has keys of a newer layout. Deployment and Init call it on first
// use, and again before they report that there is no deployment.
func (a *Arbiter) CheckFormat(ctx context.Context) error {
	err := etcdformat.Check(ctx, a.cli, format.ArbiterKeys, Prefix, a.log)
	a.formatChecked.Store(err == nil)
	return err
}
