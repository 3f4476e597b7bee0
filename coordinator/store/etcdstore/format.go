package etcdstore

import (
	"context"

	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/format/etcdformat"
)

// CheckFormat returns format.ErrNewer if etcd has keys of a newer layout. Call it before using the store.
func (s *Store) CheckFormat(ctx context.Context) error {
	return etcdformat.Check(ctx, s.cli, format.RegionKeys, Prefix, s.log)
}
