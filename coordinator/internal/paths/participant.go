package paths

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// ErrNoProbe means that a participant has an older SDK, or none.
var ErrNoProbe = errors.New("the participant does not serve " + protocol.Health)

// Health is what a participant's probe has found.
type Health struct {
	// Clients is nil unless the participant observes its clients.
	Clients *ClientCounts `json:"clients"`
	// Database is nil unless its database keeps rejecting branch calls.
	Database *workhealth.Fault `json:"database"`
	// CertificateExpiry is zero without a TLS handshake.
	CertificateExpiry time.Time `json:"-"`
}

// ClientCounts are the outcomes of one process since it started.
type ClientCounts struct {
	Process   string `json:"process"`
	AgeMillis int64  `json:"age_ms"`
	Succeeded int    `json:"succeeded"`
	Failed    int    `json:"failed"`
	Waiting   int    `json:"waiting"`
	// LastFailureMillis is the age of the last failure, and Error its cause.
	LastFailureMillis int64  `json:"last_failure_ms"`
	Error             string `json:"error"`
	// Unready says why it cannot serve clients now.
	Unready string `json:"unready"`
}

// ProbeParticipant has a participant write to its database. client should open a new connection each time, because an open one
// hides an expired certificate.
func ProbeParticipant(ctx context.Context, client *http.Client, endpoint string) (health Health, _ error) {
	if !strings.HasPrefix(endpoint, "http") {
		return health, ErrNoProbe
	}
	var expiry atomic.Pointer[time.Time]
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	trace.TLSHandshakeDone = func(state tls.ConnectionState, err error) {
		expiry.Store(new(expiryOf(state, err)))
	}
	err := post(httptrace.WithClientTrace(ctx, trace), client, endpoint, protocol.Health, &health)
	if connected.Load() && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("it accepts connections, but its process or its database is stalled or too slow: %w", err)
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no connection was completed in time; check the network, and its log for a lack of file descriptors or CPU: %w", err)
	}
	if at := expiry.Load(); at != nil {
		health.CertificateExpiry = *at
	}
	return health, err
}

// ReadStall returns what a participant's database waits for, or "" if it does not know.
func ReadStall(ctx context.Context, client *http.Client, endpoint string) (string, error) {
	var answer struct{ Stall string }
	err := post(ctx, client, endpoint, protocol.Health+"?stall", &answer)
	return answer.Stall, err
}

func post(ctx context.Context, client *http.Client, endpoint, path string, into any) error {
	body, err := protocol.Client{HTTP: client, Endpoint: endpoint}.Do(ctx, http.MethodPost, path, nil)
	switch status, answered := errors.AsType[*protocol.StatusError](err); {
	case err != nil && !answered:
		return err
	case answered && status.Code >= http.StatusInternalServerError && status.Code != http.StatusNotImplemented:
		return fmt.Errorf("%d %s: %.300s", status.Code, http.StatusText(status.Code), bytes.TrimSpace(status.Body))
	case answered || json.Unmarshal(body, into) != nil: // A proxy or an older guard may refuse a path that it does not know.
		return ErrNoProbe
	}
	return nil
}
