package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestACheckKeepsTheDeadlineOfACallerThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, limit := time.Now(), checkTimeout/4
		ctx, leave := context.WithTimeout(t.Context(), limit)
		leave()
		err := new(health).check(ctx, func(ctx context.Context) (bool, error) {
			<-ctx.Done()
			return false, ctx.Err()
		})
		if took := time.Since(began); took != limit || !errors.Is(err, driver.ErrBadConn) {
			t.Errorf("got %v after %v, want a bad connection after %v", err, took, limit)
		}
	})
}
