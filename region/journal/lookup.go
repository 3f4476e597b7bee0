package journal

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// lookupTimeout bounds a statement that serves several lookups.
const lookupTimeout = 5 * time.Second

// lookUp returns a transaction's row, or sql.ErrNoRows. The caller must not change it. A coordinator looks up every new gid of a slot
// that has no filter yet, so concurrent lookups on a server share a statement.
func (j *database) lookUp(ctx context.Context, gid txn.Gid) (*stored, error) {
	if !j.d.single && ctx.Err() == nil {
		found, _, err := j.gets.Read(ctx, []string{string(gid)})
		switch s := found[string(gid)]; {
		case err != nil: // The cause may be another lookup's row. The statement below reports it otherwise.
		case s == nil:
			return nil, sql.ErrNoRows
		default:
			return s, nil
		}
	}
	s := &stored{}
	return s, s.scan(j.read.QueryRowContext(ctx, j.d.bind(selectRow+"WHERE gid = ?"), []byte(gid)).Scan)
}

func (j *database) storedByGid(ctx context.Context, gids []string) (map[string]*stored, error) {
	keys, found := make([][]byte, len(gids)), map[string]*stored{}
	for i, gid := range gids {
		keys[i] = []byte(gid)
	}
	query, args := j.selectByGid(keys)
	return found, j.eachRow(ctx, query, args, func(rows *sql.Rows) error {
		s := &stored{}
		err := s.scan(rows.Scan)
		found[string(s.row.Gid)] = s
		return err
	})
}
