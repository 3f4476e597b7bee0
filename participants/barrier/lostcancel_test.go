//go:build servers

package barrier_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// PostgreSQL ignores a cancel request that arrives between two messages of a statement.
// The statement here ignores its context, which looks the same to the server.
func TestARepairEndsAlthoughItsCancelRequestIsLost(t *testing.T) {
	c := newCounter(t, barrier.PostgreSQL)
	slots := []barrier.SlotEpoch{{Slot: 1, Epoch: 1}}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	var ended error
	err := c.b.Fenced(ctx, slots, nil, func(ctx context.Context, tx *sql.Tx) error {
		_, ended = tx.ExecContext(context.WithoutCancel(ctx), "SELECT pg_sleep(20)")
		return ended
	})
	if err == nil || ended == nil || !strings.Contains(ended.Error(), "statement timeout") {
		t.Fatalf("the statement ended with %v and the repair with %v, want the server's timeout", ended, err)
	}
}

func TestARepairKeepsAShorterStatementTimeout(t *testing.T) {
	c := newCounter(t, barrier.PostgreSQL)
	var limit string
	err := c.b.Fenced(t.Context(), []barrier.SlotEpoch{{Slot: 1, Epoch: 1}}, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "SET LOCAL statement_timeout = '9s'")
		return err
	}, func(ctx context.Context, tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, "SHOW statement_timeout").Scan(&limit)
	})
	if err != nil || limit != "9s" {
		t.Fatalf("the limit is %q, want 9s: %v", limit, err)
	}
}
