package sidecar

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file keeps the plan of a registered branch until its client sends the try, which may reach another process.
// A lost row loses no money: the confirm has the registered plan, and the SDK checks and posts that one.

// PromiseTable has the promised plans.
const PromiseTable = "lockstep_plan"

// promiseLifetime is far longer than a client takes between its registration and its try.
const promiseLifetime = time.Hour

type promises struct {
	db      *sql.DB
	dialect sqldb.Dialect
}

func (p promises) migrate(ctx context.Context) error {
	return p.dialect.Migrate(ctx, p.db,
		"CREATE TABLE IF NOT EXISTS lockstep_plan (request varchar(64) PRIMARY KEY, plan text NOT NULL, created_ms bigint NOT NULL)",
		"CREATE INDEX IF NOT EXISTS lockstep_plan_created ON lockstep_plan (created_ms)")
}

// promise names a registration. Its key starts with the digest of the branch, and ends with that of the payload.
// A registration that the coordinator rejects therefore cannot give its plan to the try of another payload.
type promise struct {
	barrier.BranchKey
	branchDigest, payloadDigest string
}

const digestLength = 32

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])[:digestLength]
}

// promiseOf ignores the payload's spacing and the order of its fields, which a coordinator may change.
func promiseOf(r branch.PlanRequest, payload map[string]any) (promise, error) {
	canonical, err := json.Marshal(payload)
	return promise{r.Key, digest(fmt.Sprintf("%q %q", r.Key.Gid, r.Key.Branch)), digest(fmt.Sprintf("%q %s", r.Name, canonical))}, err
}

func (p promise) key() string { return p.branchDigest + p.payloadDigest }

// find returns no plan if none was promised. isRegistered is also true if the branch was registered with another payload.
func (p promises) find(ctx context.Context, want promise) (plan json.RawMessage, isRegistered bool, err error) {
	bounds := []any{want.branchDigest + strings.Repeat("0", digestLength), want.branchDigest + strings.Repeat("f", digestLength)}
	err = sqlrows.Each(ctx, p.db, p.dialect.Q("SELECT request, plan FROM lockstep_plan WHERE request BETWEEN ? AND ?"), bounds, func(rows *sql.Rows) error {
		var key, text string
		err := rows.Scan(&key, &text)
		isRegistered = true
		if key == want.key() {
			plan = json.RawMessage(text)
		}
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("look up the plan of branch %s of %s: %w", want.Branch, want.Gid, err)
	}
	return plan, isRegistered, nil
}

// keep returns the plan that was promised first.
func (p promises) keep(ctx context.Context, r promise, plan json.RawMessage) (json.RawMessage, error) {
	var inserted bool
	err := sqldb.InTx(ctx, p.db, func(tx *sql.Tx) (err error) {
		inserted, err = p.dialect.Change(ctx, tx, p.dialect.InsertNew("INTO lockstep_plan (request, plan, created_ms) VALUES (?, ?, ?)"), r.key(), string(plan), time.Now().UnixMilli())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("store the plan of branch %s of %s: %w", r.Branch, r.Gid, err)
	}
	if inserted {
		return plan, nil
	}
	first, _, err := p.find(ctx, r)
	return first, err
}

func (p promises) expire(ctx context.Context, now time.Time) error {
	if _, err := p.db.ExecContext(ctx, p.dialect.Q("DELETE FROM lockstep_plan WHERE created_ms < ?"), now.Add(-promiseLifetime).UnixMilli()); err != nil {
		return fmt.Errorf("delete expired plans: %w", err)
	}
	return nil
}
