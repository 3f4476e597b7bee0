package control

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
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
	raw, err := adminclient.Send(ctx, s.participants(timeout), "", http.MethodGet, strings.TrimSuffix(endpoint, "/")+path, nil, adminclient.MaxScanBytes)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func (s participantCalls) callParticipant(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return adminclient.Send(ctx, s.participants(5*time.Minute), "", method, strings.TrimSuffix(endpoint, "/")+path, body, adminclient.MaxBytes)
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
