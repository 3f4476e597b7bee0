package balance

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// provisionalReads serves provisional reads from home, which may be a deposed region.
type provisionalReads struct {
	*fixture
	home      *fixture
	confirmed int
}

func (c *provisionalReads) Read(ctx context.Context, in *client.ReadRequest) ([]*client.AccountValue, error) {
	if !in.Provisional {
		c.confirmed++
		return c.fixture.Read(ctx, in)
	}
	values, err := c.home.Read(ctx, in)
	for _, v := range values {
		v.Provisional = true
	}
	return values, err
}

func (c *provisionalReads) Execute(ctx context.Context, tx client.Tx, until client.Until) (client.State, error) {
	if tx.Labels["lockstep.homes"] != "" && c.home != c.fixture {
		c.home = c.fixture
		return client.State{}, status.Error(codes.FailedPrecondition, "an account may have moved")
	}
	return c.fixture.Execute(ctx, tx, until)
}

func TestStampedPaymentTrustsAProvisionalReadOnlyIfItCommits(t *testing.T) {
	f, deposed := newFixture(t), newFixture(t)
	c := &provisionalReads{fixture: f, home: f}
	f.service.coordinator = c
	f.want(pay, order("1", "ann", 100), 200, `"paid"`, "Idempotency-Key: k")
	if c.confirmed != 0 {
		t.Errorf("a new payment took %d confirmed reads", c.confirmed)
	}
	f.twice(pay, order("large", "ann", 5000), 422, "insufficient")

	c.home = deposed // It lacks the key's binding.
	f.want(pay, order("2", "ann", 100), 409, "key_reused", "Idempotency-Key: k")

	c.home = deposed // It has an outcome that the survivor lacks.
	deposed.want(pay, order("3", "bob", 1), 200, `"paid"`)
	f.want(pay, order("3", "ann", 100), 200, `"paid"`)
	f.counted(200, 0, 8)
}
