package proc

import (
	"bytes"
	"context"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// Send makes a JSON request to a participant and returns its answer.
func Send(ctx context.Context, method, url string, headers map[string]string, body []byte) (status int, answer []byte, err error) {
	status, answer, err = web.Request{Method: method, URL: url, Header: headers, Body: body}.Send(ctx)
	return status, bytes.TrimSpace(answer), err
}
