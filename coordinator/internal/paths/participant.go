package paths

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

// healthPath is served by package participants/branch.
const healthPath = "/lockstep/health"

// ErrNoProbe means that a participant has an older SDK, or none.
var ErrNoProbe = errors.New("the participant does not serve " + healthPath)

// Health is what a participant's probe has found.
type Health struct {
	// Clients is nil unless the participant observes its clients.
	Clients *ClientCounts `json:"clients"`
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
	err := post(httptrace.WithClientTrace(ctx, trace), client, strings.TrimSuffix(endpoint, "/")+healthPath, &health)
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

func post(ctx context.Context, client *http.Client, address string, into *Health) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, http.NoBody)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	switch err, status := errors.Join(err, response.Body.Close()), response.StatusCode; {
	case err != nil:
		return err
	case status >= http.StatusInternalServerError && status != http.StatusNotImplemented:
		return fmt.Errorf("%s: %.300s", response.Status, bytes.TrimSpace(body))
	case status != http.StatusOK || json.Unmarshal(body, into) != nil: // A proxy or an older guard may refuse a path that it does not know.
		return ErrNoProbe
	}
	return nil
}
