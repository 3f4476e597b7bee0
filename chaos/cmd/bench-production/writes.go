package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// writes are running totals of the regions' etcd clusters and PostgreSQL servers.
type writes struct {
	revisions, transactions             float64
	walBytes, journalBytes, ledgerBytes float64
}

// add adds one region's totals.
func (w *writes) add(ctx context.Context, r *proc.Region) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{r.Etcd[0].Addr}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, etcd.Close()) }()
	status, err := etcd.Get(ctx, "/lockstep/1/identity")
	if err != nil {
		return err
	}
	db, _, err := sqldb.Open(ctx, r.DB)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var transactions, wal, journal, ledger float64
	err = db.QueryRowContext(ctx, "SELECT txid_current(), pg_current_wal_lsn() - '0/0', pg_database_size('journal'), pg_database_size('wallet')").Scan(&transactions, &wal, &journal, &ledger)
	*w = writes{w.revisions + float64(status.Header.Revision), w.transactions + transactions, w.walBytes + wal, w.journalBytes + journal, w.ledgerBytes + ledger}
	return err
}
