package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Adopt posts to a participant's adoption route until every row is in every region, and returns the last answer.
// It starts no further attempt after limit.
func Adopt(ctx context.Context, address string, limit time.Duration) (string, error) {
	for deadline := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		status, answer, err := post(ctx, address)
		var progress struct {
			Undelivered int
			Complete    *bool
		}
		if err == nil && status/100 == 2 && bytes.HasPrefix(answer, []byte("{")) {
			err = json.Unmarshal(answer, &progress)
		}
		switch {
		case err != nil:
			return "", fmt.Errorf("adopt: %w", err)
		case status/100 == 2 && progress.Undelivered == 0 && (progress.Complete == nil || *progress.Complete):
			return string(answer), nil
		case status/100 == 4 || time.Now().After(deadline):
			return "", fmt.Errorf("adopt: the existing rows are not in every region: POST %s answered %d %.2000s", address, status, answer)
		}
	}
}

func post(ctx context.Context, address string) (status int, answer []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, nil)
	if err != nil {
		return 0, nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, nil, err
	}
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, bytes.TrimSpace(answer), errors.Join(err, response.Body.Close())
}
