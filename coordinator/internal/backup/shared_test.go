//go:build servers

package backup

import (
	"fmt"
	"testing"
)

func TestParticipantsInOneDatabaseAreRestoredAndSeededTogether(t *testing.T) {
	ctx := t.Context()
	_, source, _ := newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
	prepared(t, source, "CREATE TABLE gateway_outbox (id text)")
	open := func(schema string) *database {
		prepared(t, source, fmt.Sprintf("CREATE SCHEMA %s; CREATE TABLE %[1]s.lockstep_fence AS SELECT 201 AS epoch, 201 AS home_epoch, false AS copied", schema))
		db, err := parseDatabase(source, schema)
		must(t, err)
		return db
	}
	both := map[string]*database{"payments": open("dtm_barrier"), "gateway": open("dtm_barrier_gateway")}
	wantError(t, mergeShared(ctx, map[string]*database{"payments": both["payments"]}), "NAME=dtm_barrier_gateway")
	must(t, mergeShared(ctx, both))
	l := &Local{dir: t.TempDir()}
	for name, db := range both {
		must(t, l.addDump(ctx, db, File{Name: name, Participant: name, BarrierSchema: db.barrier, Shared: db.shared}))
	}

	_, address, _ := newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
	target := Target{DataDir: t.TempDir(), Participants: map[string]string{"gateway": address, "payments": source}}
	wantError(t, l.CheckTarget(ctx, target, CatchUp), "shares its database")
	target.Participants["payments"] = address
	loads, err := l.plan(ctx, target, CatchUp)
	must(t, err)
	must(t, l.restoreDatabase(ctx, loads[0], target, Seed))
	var epochs int
	must(t, loads[0].into.queryRow(ctx, "SELECT a.epoch + b.epoch FROM dtm_barrier.lockstep_fence a, dtm_barrier_gateway.lockstep_fence b", &epochs))
	if epochs != 200 {
		t.Errorf("the seeded epochs sum to %d, want 200", epochs)
	}
}
