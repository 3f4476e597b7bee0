package check

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"time"
)

// connectionLifetime is short, so that a fault can still drop or replace a database.
const connectionLifetime = 3 * time.Second

type keptPools struct {
	mu        sync.Mutex
	byAddress map[string]keptPool
}

type keptPool struct {
	db   *sql.DB
	kind string
}

type keptPoolsKey struct{}

// KeepConnections returns a context in which this package's reads reuse their connections to database servers.
// A login costs more than a snapshot, and would take CPU time from the deployment under test. Call closeAll after the last read.
func KeepConnections(ctx context.Context) (_ context.Context, closeAll func() error) {
	kept := &keptPools{byAddress: map[string]keptPool{}}
	return context.WithValue(ctx, keptPoolsKey{}, kept), func() (err error) {
		for _, pool := range kept.byAddress {
			err = errors.Join(err, pool.db.Close())
		}
		return err
	}
}

// connect opens an SQLite file for each read, because a fault may have replaced it. Unless isKept, the caller closes the pool.
func connect(ctx context.Context, address string) (pool keptPool, isKept bool, err error) {
	kept, keeps := ctx.Value(keptPoolsKey{}).(*keptPools)
	if !keeps || strings.HasPrefix(address, "sqlite:") {
		pool.db, pool.kind, err = open(address)
		return pool, false, err
	}
	kept.mu.Lock()
	defer kept.mu.Unlock()
	if pool = kept.byAddress[address]; pool.db != nil {
		return pool, true, nil
	}
	if pool.db, pool.kind, err = open(address); err != nil {
		return pool, false, err
	}
	pool.db.SetConnMaxLifetime(connectionLifetime)
	kept.byAddress[address] = pool
	return pool, true, nil
}
