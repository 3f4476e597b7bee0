package proc

import (
	"context"
	"errors"
	"net/url"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// CreateDatabase creates a database on a PostgreSQL server and returns its URL. name must be a plain SQL identifier.
func (s *Server) CreateDatabase(ctx context.Context, name string) (string, error) {
	address, err := url.Parse(s.URL)
	if err != nil {
		return "", errors.New("devctl's address of PostgreSQL is not a URL")
	}
	address.Path = "/" + name
	return address.String(), s.Exec(ctx, "CREATE DATABASE "+name)
}

// DropDatabase drops a PostgreSQL database and ends its sessions.
func (s *Server) DropDatabase(ctx context.Context, name string) error {
	return s.Exec(ctx, "DROP DATABASE "+name+" WITH (FORCE)")
}

// Exec runs a statement in the server's default database.
func (s *Server) Exec(ctx context.Context, statement string) error {
	db, _, err := sqldb.Open(ctx, s.URL)
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, statement)
	return errors.Join(err, db.Close())
}
