package health

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"syscall"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockstep-tx/lockstep/region/reconnect"
)

// Reason is the type of a failure, set where its error is first seen. The values are part of the HTTP API. Older releases set none.
type Reason string

const (
	// Failed is any error without a more specific reason.
	Failed Reason = "failed"
	// Starting means that the first probe has not ended.
	Starting Reason = "starting"
	// TimedOut means that a server, or the database behind it, gives no answer in time.
	TimedOut Reason = "timed out"
	// Stalled means that a database names what its writes wait for, such as a lock.
	Stalled Reason = "stalled"
	// Full means that a disk or a quota is exhausted.
	Full Reason = "full"
	// CertificateExpired means that the server's certificate is outside its validity period.
	CertificateExpired Reason = "certificate expired"
	// LostRows means that a journal lacks rows that it has had, as after a restore.
	LostRows Reason = "lost rows"
)

// diskFull is PostgreSQL's SQLSTATE.
const diskFull = "53100"

// Hangs reports whether a server accepts work without finishing it.
func (r Reason) Hangs() bool { return r == TimedOut || r == Stalled }

// Errorf is fmt.Errorf for an error that ReasonOf maps to r.
func (r Reason) Errorf(format string, args ...any) error {
	return reasoned{fmt.Errorf(format, args...), r}
}

type reasoned struct {
	error
	reason Reason
}

func (r reasoned) Unwrap() error { return r.error }

// ReasonOf returns "" for nil.
func ReasonOf(err error) Reason {
	if known, isKnown := errors.AsType[reasoned](err); isKnown {
		return known.reason
	}
	certificate, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	network, isNetwork := errors.AsType[net.Error](err)
	var database interface{ SQLState() string }
	switch {
	case err == nil:
		return ""
	case isInvalid && certificate.Reason == x509.Expired:
		return CertificateExpired
	case errors.Is(err, rpctypes.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.As(err, &database) && database.SQLState() == diskFull:
		return Full
	case errors.Is(err, reconnect.ErrNoConnection): // It wraps the timeout in which etcd's client has waited for one.
		return Failed
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, rpctypes.ErrTimeout), isNetwork && network.Timeout():
		return TimedOut
	}
	return Failed
}
