package accountread

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestConcurrentReadsShareARequestButNotAFailure(t *testing.T) {
	for _, damaged := range []string{"", "7"} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			m := &merger{fetch: func(_ context.Context, accounts []string) (map[string]json.RawMessage, error) {
				version := strconv.FormatInt(requests.Add(1), 10)
				time.Sleep(time.Millisecond)
				if slices.Contains(accounts, damaged) {
					return nil, errors.New("damaged")
				}
				found := map[string]json.RawMessage{}
				for _, id := range accounts {
					found[id] = json.RawMessage(version)
				}
				return found, nil
			}}
			var wg sync.WaitGroup
			for i := range 20 {
				wg.Go(func() {
					id := strconv.Itoa(i)
					found, err := m.read(t.Context(), []string{id, "hot"})
					if (err != nil) != (id == damaged) || err == nil && found[id] == nil {
						t.Errorf("read %s: %v, %v", id, found, err)
					}
					if i > 0 && string(found["hot"]) == "1" {
						t.Errorf("read %s got the answer to a request that left before it began", id)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
			if damaged == "" && requests.Load() != 2 {
				t.Errorf("20 reads took %d requests", requests.Load())
			}
		})
	}
}
