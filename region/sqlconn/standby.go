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

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// ErrNotReplicated means that a commit may exist only on the primary. Repeat the work.
var ErrNotReplicated = errors.New("the wait for the synchronous standby was cancelled, so a database failover could lose the commit")

// cancelledWaits counts, for all pools of OpenPostgres, the commits that PostgreSQL reported as successful without its standby.
var cancelledWaits atomic.Int64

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
	// Risks name the settings and states under which a failover can still lose a commit, each with its correct value.
	Risks []string
}

// ReadMySQLReplication needs a privilege only under Group Replication: SELECT on performance_schema.replication_group_members.
func ReadMySQLReplication(ctx context.Context, db *sql.DB) (MySQLReplication, error) {
	variables, err := sqlrows.Map[string, string](ctx, db, `SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl_semi_sync%'
		OR Variable_name IN ('group_replication_group_name', 'group_replication_consistency', 'wsrep_on')`)
	if err != nil {
		return MySQLReplication{}, err
	}
	var g group
	if variables["group_replication_group_name"] != "" {
		const members = `SELECT COALESCE(MAX(CASE WHEN MEMBER_ID = @@server_uuid THEN MEMBER_STATE END), 'OFFLINE'),
			COUNT(CASE WHEN MEMBER_STATE = 'ONLINE' THEN 1 END) FROM performance_schema.replication_group_members`
		g.unreadable = db.QueryRowContext(ctx, members).Scan(&g.ownState, &g.online)
	}
	return judgeMySQLReplication(variables, g), nil
}

// group is a server's view of its replication group.
type group struct {
	ownState   string
	online     int
	unreadable error
}

func judgeMySQLReplication(variables map[string]string, g group) MySQLReplication {
	if variables["wsrep_on"] == "ON" {
		return MySQLReplication{Synchronous: true}
	}
	semiSync := judgeSemiSync(variables)
	// A group's name stays configured after the server has left it.
	if variables["group_replication_group_name"] == "" || g.ownState == "OFFLINE" && semiSync.Synchronous {
		return semiSync
	}
	return judgeGroup(variables["group_replication_consistency"], g)
}

func judgeGroup(consistency string, g group) (r MySQLReplication) {
	switch {
	case g.unreadable != nil:
		r.Risks = []string{fmt.Sprintf("the state of Group Replication is unknown: %v (grant SELECT on performance_schema.replication_group_members)", g.unreadable)}
	case g.ownState != "ONLINE":
		r.Risks = []string{"this server is " + g.ownState + " in its replication group (start Group Replication)"}
	case g.online < 2:
		r.Risks = []string{"no other member of the replication group is ONLINE (add members)"}
	default:
		r.Synchronous = true
	}
	if consistency == "" || consistency == "EVENTUAL" { // Every other level includes BEFORE_ON_PRIMARY_FAILOVER.
		r.Risks = append(r.Risks, "group_replication_consistency="+cmp.Or(consistency, "unknown")+
			" lets a new primary serve before it has applied all commits (set BEFORE_ON_PRIMARY_FAILOVER)")
	}
	return r
}

func judgeSemiSync(variables map[string]string) (r MySQLReplication) {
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
