package control

import (
	"context"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// participantCalls sends requests to participants.
type participantCalls struct {
	transport http.RoundTripper
	timeout   time.Duration
}

// participants returns a client for participants. They never receive the token.
func (s participantCalls) participants(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: s.transport}
}

func (s participantCalls) getFromParticipant(ctx context.Context, endpoint, path string, timeout time.Duration, out any) error {
	return protocol.Client{HTTP: s.participants(timeout), Endpoint: endpoint, MaxBytes: adminclient.MaxScanBytes}.Get(ctx, path, out)
}

func (s participantCalls) callParticipant(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return s.participantAt(endpoint).Do(ctx, method, path, body)
}

func (s participantCalls) participantAt(endpoint string) protocol.Client {
	return protocol.Client{HTTP: s.participants(5 * time.Minute), Endpoint: endpoint, MaxBytes: adminclient.MaxBytes}
}

func (s participantCalls) historyAt(endpoint string) history.Endpoint {
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		if !history.MayTakeLong(path) {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, s.timeout)
			defer cancel()
		}
		return s.callParticipant(ctx, http.MethodPost, endpoint, path, body)
	}
}
