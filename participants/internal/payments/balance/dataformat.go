package balance

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

func (s *Service) marker() sqlformat.Table {
	return sqlformat.Table{DB: s.db, Name: "lockstep_format", PostgreSQL: s.rows.PostgreSQL, MySQL: s.rows.MySQL}
}

// markFormat makes the releases that cannot read a data format refuse this database.
func (s *Service) markFormat(ctx context.Context, version int) error {
	chosen := format.Shop
	chosen.Version = version
	err := s.marker().Raise(ctx, chosen)
	if err == nil && version >= core.CompactFormat {
		err = s.accounts.Compact(ctx)
	}
	if sqlformat.IsDenied(err) || sqlformat.IsMissingTable(err) || errors.Is(err, sql.ErrNoRows) { // The user has only data privileges.
		s.log.Warn("older releases will not refuse this database, and its rows will not be compact; grant SELECT and UPDATE on lockstep_format, then run lockstep participant probe", "err", err)
		return nil
	}
	return err
}

// resumeFormat continues with compact rows if the database is marked for them.
func (s *Service) resumeFormat(ctx context.Context) error {
	before := format.Shop
	before.Version = core.CompactFormat - 1
	if err := s.marker().Check(ctx, before); !errors.Is(err, format.ErrNewer) {
		return err
	}
	return s.markFormat(ctx, core.CompactFormat)
}
