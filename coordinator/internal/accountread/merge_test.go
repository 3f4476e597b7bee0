package accountread

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	h(recorder, r)
	return recorder.Result(), nil
}

func TestConcurrentReadsShareARequestButNotAFailure(t *testing.T) {
	for _, damaged := range []string{"", "7"} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			s := &Server{HTTP: &http.Client{Transport: handlerTransport(func(w http.ResponseWriter, r *http.Request) {
				version := requests.Add(1)
				time.Sleep(time.Millisecond)
				var accounts []string
				if err := json.NewDecoder(r.Body).Decode(&accounts); err != nil || slices.Contains(accounts, damaged) {
					http.Error(w, "damaged", http.StatusInternalServerError)
					return
				}
				found := map[string]int64{}
				for _, id := range accounts {
					found[id] = version
				}
				if err := json.NewEncoder(w).Encode(found); err != nil {
					t.Error(err)
				}
			})}}
			var wg sync.WaitGroup
			for i := range 20 {
				wg.Go(func() {
					id := strconv.Itoa(i)
					found, err := s.readMerged(t.Context(), "http://participant", []string{id, "hot"})
					if (err != nil) != (id == damaged) || err == nil && found[id].State == nil {
						t.Errorf("read %s: %v, %v", id, found, err)
					}
					if i > 0 && string(found["hot"].State) == "1" {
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
