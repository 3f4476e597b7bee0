package health

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockstep-tx/lockstep/region/reconnect"
)

func TestAReasonComesFromTheErrorsTypeAndNotFromItsText(t *testing.T) {
	for err, want := range map[error]Reason{
		ErrStarting:                             Starting,
		rpctypes.ErrNoSpace:                     Full,
		&pgconn.PgError{Code: diskFull}:         Full,
		os.ErrDeadlineExceeded:                  TimedOut,
		rpctypes.ErrTimeout:                     TimedOut,
		errors.New(rpctypes.ErrNoSpace.Error()): Failed,
		errors.Join(reconnect.ErrNoConnection, context.DeadlineExceeded):                           Failed,
		&tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}}: CertificateExpired,
	} {
		if got := ReasonOf(fmt.Errorf("probe: %w", err)); got != want {
			t.Errorf("%v: the reason is %q, want %q", err, got, want)
		}
	}
}

func TestAnOlderCoordinatorsFailuresAreDecoded(t *testing.T) {
	got := DecodeReleased("east", map[string]string{"etcd cluster 1": "no leader", "journal rows": "lost"}, map[string]int64{"etcd cluster 1": 7})
	if len(got) != 2 || got[0].Kind != Etcd || got[0].Name != "cluster 1" || got[0].FailingMillis != 7 || got[1].Reason != LostRows {
		t.Errorf("%+v", got)
	}
}
