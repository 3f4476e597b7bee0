package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// writesOf returns a region's etcd revision and its number of PostgreSQL transactions that wrote.
func writesOf(ctx context.Context, r *proc.Region) (revision, transactions int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{r.Etcd[0].Addr}})
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, etcd.Close()) }()
	status, err := etcd.Get(ctx, "/lockstep/1/identity")
	if err != nil {
		return 0, 0, err
	}
	db, _, err := sqldb.Open(ctx, r.DB)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	err = db.QueryRowContext(ctx, "SELECT txid_current()").Scan(&transactions)
	return status.Header.Revision, transactions, err
}
