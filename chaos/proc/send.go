package proc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
)

// Send makes a JSON request to a participant and returns its answer.
func Send(ctx context.Context, method, url string, headers map[string]string, body []byte) (status int, answer []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	for name, value := range headers {
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	answer, err = io.ReadAll(resp.Body)
	return resp.StatusCode, bytes.TrimSpace(answer), errors.Join(err, resp.Body.Close())
}
