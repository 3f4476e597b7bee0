package local

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// Adopt posts to a participant's adoption route until every row is in every region, and returns the last answer.
// It starts no further attempt after limit.
func Adopt(ctx context.Context, address string, limit time.Duration) (string, error) {
	for deadline := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		status, answer, err := web.Request{Method: http.MethodPost, URL: address}.Send(ctx)
		answer = bytes.TrimSpace(answer)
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
