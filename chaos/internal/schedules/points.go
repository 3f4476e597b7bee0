package schedules

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"sync"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

const (
	pointsAction     = "lockstep://loyalty/add/action"
	pointsCompensate = "lockstep://loyalty/add/compensate"
)

// points is the participant of sagas and messages. Lockstep replicates only TCC branches, so its placement is shared.
type points struct {
	db *sql.DB
	// refuse has the gids whose credits are refused.
	refuse sync.Map
}

type pointsChange struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
}

func pointsOf(account string) string { return "points of " + account }

func pointsPayload(account string, amount int64) string {
	return fmt.Sprintf(`{"account":%q,"amount":%d}`, account, amount)
}

func (p *player) startPoints(ctx context.Context) error {
	db, dialect, err := sqldb.Open(ctx, "sqlite:"+filepath.Join(p.Dir, "loyalty.db"))
	if err != nil {
		return err
	}
	b, err := barrier.New(db, dialect.Dialect, barrier.Options{})
	if err := errors.Join(err, barrier.MigrateSchema(ctx, db, dialect.Dialect, ""), dialect.Migrate(ctx, db, "CREATE TABLE points (account text, amount bigint)")); err != nil {
		return errors.Join(err, db.Close())
	}
	p.points = &points{db: db}
	participant := branch.New(b, branch.Options{})
	branch.HandleSaga(participant, "add", branch.Saga[pointsChange]{Action: p.points.action, Compensate: func(ctx context.Context, tx *sql.Tx, _ *barrier.Call, c pointsChange) error {
		return addPoints(ctx, tx, c.Account, -c.Amount)
	}})
	server := httptest.NewServer(participant.Handler())
	p.closers = append(p.closers, func() error {
		server.Close()
		participant.Close()
		return db.Close()
	})
	return p.command(ctx, "participant", "set", "loyalty", "--placement", "shared", "--endpoint", "east="+server.URL+",west="+server.URL)
}

func (p *points) action(ctx context.Context, tx *sql.Tx, call *barrier.Call, c pointsChange) error {
	if _, refused := p.refuse.Load(call.Gid); c.Amount > proc.Deposit || refused && c.Amount > 0 {
		return barrier.ErrRefused
	}
	return addPoints(ctx, tx, c.Account, c.Amount)
}

func addPoints(ctx context.Context, tx *sql.Tx, account string, amount int64) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO points VALUES (?, ?)", account, amount)
	return err
}

func (p *points) balance(ctx context.Context, account string) (sum int64, err error) {
	err = p.db.QueryRowContext(ctx, "SELECT coalesce(sum(amount), 0) FROM points WHERE account = ?", account).Scan(&sum)
	return sum, err
}
