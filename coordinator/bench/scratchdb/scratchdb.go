// Package scratchdb creates and drops the temporary databases of lockstep dev and the chaos suite on a PostgreSQL or MySQL server.
package scratchdb

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Database is one that Create has created.
type Database struct {
	Server  string `json:"server"`
	Name    string `json:"name"`
	Address string `json:"address"`
	// Barrier is the schema for its barrier. It is set on MySQL, where a schema belongs to the whole server.
	Barrier string `json:"barrier,omitempty"`
}

// Create creates a database with a new name. prefix must be a plain SQL identifier of at most 30 bytes.
func Create(ctx context.Context, server, prefix string) (Database, error) {
	u, err := url.Parse(server)
	if err != nil { // The error would quote the password.
		return Database{}, errors.New("the database server's address cannot be read")
	}
	if u.Query().Has("dbname") || u.Query().Has("database") { // It would override the new name.
		return Database{}, errors.New("the database server's address must name its database in the path, not in a parameter")
	}
	d := Database{Server: server, Name: fmt.Sprintf("%s_%d", prefix, time.Now().UnixNano())}
	u.Path = "/" + d.Name
	d.Address = u.String()
	if !strings.HasPrefix(u.Scheme, "postgres") {
		d.Barrier = d.Name + "_barrier"
	}
	return d, d.exec(ctx, "CREATE DATABASE "+d.Name)
}

// Drop drops the database and its barrier.
func (d Database) Drop(ctx context.Context) error {
	const drop = "DROP DATABASE IF EXISTS "
	if d.Barrier == "" {
		return d.exec(ctx, drop+d.Name+" WITH (FORCE)")
	}
	return errors.Join(d.exec(ctx, drop+d.Name), d.exec(ctx, drop+d.Barrier))
}

// Empty replaces the database with an empty one.
func (d Database) Empty(ctx context.Context) error {
	if err := d.Drop(ctx); err != nil {
		return err
	}
	return d.exec(ctx, "CREATE DATABASE "+d.Name)
}

func (d Database) exec(ctx context.Context, statement string) error {
	db, _, err := sqldb.Open(ctx, d.Server)
	if err != nil {
		return err
	}
	if _, err = db.ExecContext(ctx, statement); err != nil {
		err = fmt.Errorf("%s: %w", statement, err)
	}
	return errors.Join(err, db.Close())
}
