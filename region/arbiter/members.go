package arbiter

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/etcdread"
)

// MemberQuotaBytes is the size at which a member that Start made refuses writes, and with it the arbiter. See Usage.
const MemberQuotaBytes = 4 << 30

// usageTimeout is how long a member may take to say how full it is.
const usageTimeout = 2 * time.Second

// Usage gives the bytes in use and the quota (0: none) of the member that is fullest for its quota, of those that answer; an error where
// none does. One that is full stops the writes of all.
func (a *Arbiter) Usage(ctx context.Context) (used, quota int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	st, err := etcdread.Fullest(ctx, a.cli)
	if err != nil {
		return 0, 0, fmt.Errorf("how full the arbiter is: %w", err)
	}
	return st.DbSizeInUse, st.DbSizeQuota, nil
}

// Stir writes a little. A member says how full it was at its last write: where nobody writes any more, because it is full, it would not
// notice what a compaction has given back.
func (a *Arbiter) Stir(ctx context.Context) error {
	_, err := a.cli.Put(ctx, Prefix+"stirred", "")
	return err
}

// Voters gives the names of the members that vote, as the cluster itself has them and not whoever lists addresses of it: one without a
// name was added and never started, and a learner has no vote. It asks a majority.
func (a *Arbiter) Voters(ctx context.Context) ([]string, error) {
	got, err := a.cli.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the arbiter's members: %w", err)
	}
	var out []string
	for _, m := range got.Members {
		if !m.IsLearner && m.Name != "" {
			out = append(out, m.Name)
		}
	}
	return out, nil
}
