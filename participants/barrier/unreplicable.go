package barrier

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
)

// judgeReplication refuses a change that the replicas would never receive. After a failover, its money could be spent again.
// It is no ErrRefused, which a confirm must not get, and which would prove that no region has committed the transaction.
func (c *Call) judgeReplication(own *found) error {
	if !c.Unreplicable || !c.hasCopies || c.Apply || undoes(c.Op) != "" || !own.first {
		return nil
	}
	return fmt.Errorf("%w: this call would not be replicated; use a TCC branch with the registered address, as in lockstep://NAME/BRANCH/%s", ErrInvalid, c.Op)
}

// HasReplicas reports whether the database is registered as replicated. It is known only in a barrier's function.
func (c *Call) HasReplicas() bool { return c.hasCopies }

// IsReplicated reports whether a coordinator has registered the database as that of a replicated participant.
func (b *Barrier) IsReplicated(ctx context.Context) (bool, error) {
	found, err := storeTable{b}.Read(ctx, nil)
	if errors.Is(err, storeguard.ErrNoTable) {
		return false, nil
	}
	return found.Identity.Region != "", err
}
