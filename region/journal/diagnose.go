package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// Diagnosis is the result of one check of the journal's database. One with a Fix that has not Failed is a warning.
type Diagnosis struct {
	Check, Detail, Fix string
	Failed             bool
}

func failure(check string, err error, fix string) Diagnosis {
	return Diagnosis{Check: check, Detail: err.Error(), Fix: fix, Failed: true}
}

// Diagnose checks the database at the URL without changing it: connection, version, durability, standbys, tables and privileges.
func Diagnose(ctx context.Context, url string) (results []Diagnosis) {
	a, err := parseAddress(url)
	if err != nil {
		return []Diagnosis{failure("address", err, "Correct --journal-url.")}
	}
	if a.file != "" {
		if _, err := os.Stat(a.file); errors.Is(err, fs.ErrNotExist) {
			return []Diagnosis{{Check: "tables", Detail: a.where + " will be created at the first start"}}
		}
	}
	j := &database{where: a.where}
	defer func() {
		if err := j.Close(); err != nil {
			results = append(results, failure("connection", err, "Check the database's log."))
		}
	}()
	if err := j.connect(ctx, a); err != nil {
		return []Diagnosis{failure("connection", err, "Check the address and credentials in --journal-url, and any server setting that the error names.")}
	}
	results = append(results, Diagnosis{Check: "connection", Detail: a.where})
	if a.file == "" {
		durability := Diagnosis{Check: "durability", Detail: "commits are written to disk before they are acknowledged"}
		if a.asServer {
			durability.Detail, durability.Fix = "not checked, because the URL has durability=server", "Remove durability=server from --journal-url."
		}
		results = append(results, j.diagnoseVersion(ctx), durability, j.DiagnoseStandbys(ctx))
	}
	tables := j.diagnoseTables(ctx)
	if tables.Fix != "" {
		return append(results, tables)
	}
	return append(results, tables, j.diagnosePrivileges(ctx))
}

func (j *database) diagnoseVersion(ctx context.Context) Diagnosis {
	query, product, oldestMajor, oldestMinor := "SELECT VERSION()", "MySQL", 8, 4
	if j.d == postgresDialect {
		query, product, oldestMajor, oldestMinor = "SHOW server_version", "PostgreSQL", 15, 0
	}
	var version string
	if err := j.read.QueryRowContext(ctx, query).Scan(&version); err != nil {
		return failure("version", err, "Check the database's log.")
	}
	if strings.Contains(version, "MariaDB") {
		product, oldestMajor, oldestMinor = "MariaDB", 10, 11
	}
	result := Diagnosis{Check: "version", Detail: product + " " + version}
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil || major < oldestMajor || major == oldestMajor && minor < oldestMinor {
		result.Fix = fmt.Sprintf("This version is not tested. Use %s %d.%d or later.", product, oldestMajor, oldestMinor)
	}
	return result
}

// DiagnoseStandbys warns if a failover of the database could lose acknowledged rows.
func (j *database) DiagnoseStandbys(ctx context.Context) Diagnosis {
	var replicated, synchronous bool
	var fix string
	var err error
	switch j.d {
	case postgresDialect:
		fix = "Set synchronous_standby_names and synchronous_commit=on, and promote only a synchronous standby."
		err = j.read.QueryRowContext(ctx, `SELECT
			EXISTS (SELECT 1 FROM pg_stat_replication) OR EXISTS (SELECT 1 FROM pg_replication_slots WHERE slot_type = 'physical'),
			current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local'`).Scan(&replicated, &synchronous)
	case mysqlDialect:
		// Listing replicas needs a global privilege, so the binary log stands for them.
		fix = "If a replica can be promoted, use Group Replication, Galera, or semi-synchronous replication that never times out."
		if err = j.read.QueryRowContext(ctx, "SELECT @@log_bin").Scan(&replicated); err == nil {
			var r sqlconn.MySQLReplication
			if r, err = sqlconn.ReadMySQLReplication(ctx, j.read); len(r.Risks) > 0 {
				return Diagnosis{Check: "standbys", Detail: "a database failover can lose finished transactions: " + strings.Join(r.Risks, "; "), Fix: "Change these server settings."}
			}
			synchronous = r.Synchronous
		}
	}
	switch {
	case err != nil:
		return Diagnosis{Check: "standbys", Detail: "the replication settings cannot be read: " + err.Error(), Fix: fix}
	case synchronous:
		return Diagnosis{Check: "standbys", Detail: "commits wait for a standby"}
	case replicated:
		return Diagnosis{Check: "standbys", Detail: "replication is asynchronous, so a database failover can lose finished transactions", Fix: fix}
	}
	return Diagnosis{Check: "standbys", Detail: "none found"}
}

const grantFix = "Connect to the primary, and grant the user SELECT, INSERT, UPDATE and DELETE on all lockstep_ tables."

func (j *database) diagnoseTables(ctx context.Context) Diagnosis {
	known, err := migrationsOf(j.d)
	var version int
	if err == nil {
		err = j.read.QueryRowContext(ctx, selectVersion).Scan(&version)
	}
	switch {
	case err != nil && !j.d.noTable(err):
		return failure("tables", err, grantFix)
	case version > len(known):
		return failure("tables", j.tooNew(version, len(known)), "Upgrade Lockstep.")
	case version < len(known):
		mayCreate := true // MySQL has no simple way to ask
		if j.d == postgresDialect {
			if err := j.read.QueryRowContext(ctx, "SELECT coalesce(has_schema_privilege(current_schema(), 'CREATE'), false)").Scan(&mayCreate); err != nil {
				return failure("tables", err, grantFix)
			}
		}
		return Diagnosis{Failed: !mayCreate, Check: "tables", Detail: fmt.Sprintf("%d of %d migrations are applied; the coordinator starts only if its user may apply the rest", version, len(known)),
			Fix: "Run `lockstep migrate --journal-url URL` as a user who may create tables."}
	}
	if err := j.requireNotRetired(ctx); err != nil {
		return failure("tables", err, "See docs/scaling.md.")
	}
	return Diagnosis{Check: "tables", Detail: "up to date"}
}

func (j *database) diagnosePrivileges(ctx context.Context) Diagnosis {
	if err := j.probe(ctx); err != nil {
		return failure("privileges", err, grantFix)
	}
	for _, table := range []string{"event", "watermark", "offset", "applied", "divergence", "published", "ack", "cut"} {
		if err := j.probeTable(ctx, "lockstep_"+table); err != nil {
			return failure("privileges", err, grantFix)
		}
	}
	return Diagnosis{Check: "privileges", Detail: "the user can read and write every table"}
}

// probeTable runs statements that need the four data privileges but match no row. The table must have a column named origin.
func (j *database) probeTable(ctx context.Context, table string) error {
	for _, statement := range []string{"INSERT INTO %[1]s SELECT * FROM %[1]s", "UPDATE %s SET origin = origin", "DELETE FROM %s"} {
		if _, err := j.write.ExecContext(ctx, fmt.Sprintf(statement, table)+" WHERE 1 = 0"); err != nil {
			return fmt.Errorf("table %s: %w", table, err)
		}
	}
	return nil
}
