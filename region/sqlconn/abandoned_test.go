//go:build servers

package sqlconn

import (
	"context"
	"errors"
	"testing"
)

func TestACallerThatLeavesCostsNoConnection(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		p.abandonTransaction(p.Context())
		p.abandonTransaction(Queued(p.Context()))
	})
}

func (p *pipelineTest) abandonTransaction(begin context.Context) {
	begin, leave := context.WithCancel(begin)
	defer leave()
	tx, err := p.db.BeginTx(begin, nil)
	p.must(err)
	ctx := context.WithValue(begin, queuedKey{}, nil)
	_, err = tx.ExecContext(ctx, "INSERT INTO t VALUES (1)")
	p.must(err)
	p.afterNextWrite.Store(&leave)
	_, err = tx.ExecContext(ctx, "SELECT pg_sleep(0.1)")
	p.must(err)
	if tx.Commit() == nil {
		p.Fatal("an abandoned transaction has committed")
	}
	var rows int
	p.must(p.db.QueryRowContext(p.Context(), "SELECT count(*) FROM t").Scan(&rows)) // Only that connection has the table.
	if rows != 0 {
		p.Errorf("%d rows were not rolled back", rows)
	}
}

func TestAnAbandonedStatementThatHangsIsCutOff(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		ctx, leave := context.WithCancel(p.Context())
		defer leave()
		p.afterNextWrite.Store(&leave)
		if _, err := p.db.ExecContext(ctx, "SELECT pg_sleep(30)"); !errors.Is(err, context.Canceled) {
			p.Errorf("got %v", err)
		}
	})
}
