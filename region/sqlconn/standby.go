package sqlconn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// ErrNotReplicated means that a commit may exist only on the primary. Repeat the work.
var ErrNotReplicated = errors.New("the wait for the synchronous standby was cancelled, so a database failover could lose the commit")

// cancelledWaits counts, for all pools of OpenPostgres, the commits that PostgreSQL reported as successful without its standby.
var cancelledWaits atomic.Int64

func countCancelledWait(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" { // The message is translated, and its code is that of any warning.
		cancelledWaits.Add(1)
	}
}

// Replicated runs commit, and fails if somebody cancelled its wait for the standby. PostgreSQL only warns of that.
//
// database/sql does not tell which connection a transaction has, so concurrent commits fail too. A repeat is harmless for them.
func Replicated(commit func() error) error {
	before := cancelledWaits.Load()
	err := commit()
	if err == nil && cancelledWaits.Load() != before {
		return ErrNotReplicated
	}
	return err
}

// leastSemiSyncTimeout stands for a timeout that never expires. The largest that MySQL accepts is 49 days.
const leastSemiSyncTimeout = 24 * time.Hour

// MySQLReplication describes how a MySQL or MariaDB server replicates its commits.
type MySQLReplication struct {
	// Synchronous means that semi-synchronous replication, Group Replication or Galera is on.
	Synchronous bool
	// Risks name the semi-synchronous settings under which a failover can still lose a commit, each with its correct value.
	Risks []string
}

// ReadMySQLReplication needs no privilege.
func ReadMySQLReplication(ctx context.Context, db *sql.DB) (_ MySQLReplication, err error) {
	rows, err := db.QueryContext(ctx, `SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl_semi_sync%' OR Variable_name IN ('group_replication_group_name', 'wsrep_on')`)
	if err != nil {
		return MySQLReplication{}, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	variables := map[string]string{}
	for rows.Next() {
		var name, value string
		if err := rows.Scan(&name, &value); err != nil {
			return MySQLReplication{}, err
		}
		variables[name] = value
	}
	return judgeMySQLReplication(variables), rows.Err()
}

func judgeMySQLReplication(variables map[string]string) MySQLReplication {
	r := MySQLReplication{Synchronous: variables["group_replication_group_name"] != "" || variables["wsrep_on"] == "ON"}
	if r.Synchronous {
		return r
	}
	for _, prefix := range []string{"rpl_semi_sync_source_", "rpl_semi_sync_master_"} {
		if variables[prefix+"enabled"] != "ON" {
			continue
		}
		r.Synchronous = true
		if point := variables[prefix+"wait_point"]; point != "AFTER_SYNC" {
			r.Risks = append(r.Risks, fmt.Sprintf("%swait_point=%s shows rows before a replica has them (set AFTER_SYNC)", prefix, cmp.Or(point, "unknown")))
		}
		if millis, err := strconv.ParseFloat(variables[prefix+"timeout"], 64); err != nil || millis < float64(leastSemiSyncTimeout.Milliseconds()) {
			r.Risks = append(r.Risks, fmt.Sprintf("%stimeout=%s turns replication asynchronous after that many milliseconds (set 4294967295)", prefix, variables[prefix+"timeout"]))
		}
		for _, name := range []string{prefix + "wait_no_replica", prefix + "wait_no_slave"} {
			if variables[name] == "OFF" {
				r.Risks = append(r.Risks, name+"=OFF turns replication asynchronous when no replica is connected (set ON)")
			}
		}
	}
	return r
}
