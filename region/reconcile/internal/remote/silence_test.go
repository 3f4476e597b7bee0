package remote

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// slowWest is a region and its participant. It answers probes at once and other requests after 20 s, unless it is cut off.
type slowWest struct{ cut atomic.Bool }

func (s *slowWest) answer(ctx context.Context, isProbe bool) error {
	switch {
	case s.cut.Load():
		return errors.Join(Sleep(ctx, time.Hour), errors.New("timeout"))
	case isProbe:
		return nil
	}
	return Sleep(ctx, 20*time.Second)
}

func (s *slowWest) Get(ctx context.Context, _, _ string) ([]byte, error) {
	return nil, s.answer(ctx, true)
}

func (s *slowWest) Post(ctx context.Context, _, _ string, _ []byte) ([]byte, error) {
	return nil, s.answer(ctx, false)
}

func (s *slowWest) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := s.answer(r.Context(), r.URL.Path == "/lockstep/probe"); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestAScanWaitsForASlowTargetButNotForOneThatFallsSilent(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Client) error{
		"a region": func(ctx context.Context, r *Client) error {
			_, err := r.Post(ctx, "west", "/v1/drift/since", nil)
			return err
		},
		"a participant": func(ctx context.Context, r *Client) error {
			_, _, err := r.Call(ctx, nil, http.MethodPost, "http://ledger/lockstep/inspect", nil, nil)
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			west := &slowWest{}
			r := &Client{Ask: west, Regions: []string{"west"}, HTTP: &http.Client{Transport: west}, Table: registry.NewTable([]registry.Participant{
				{Name: "ledger", Can: &registry.Capabilities{Apply: true}, Endpoints: map[string]string{"west": "http://ledger"}}})}
			r.MeasureDistances(t.Context())
			if err := request(t.Context(), r); err != nil {
				t.Errorf("%s that is slow: %v", name, err)
			}
			west.cut.Store(true)
			for _, want := range []time.Duration{probeAfter + silentAfter, 0} {
				began := time.Now()
				if err := request(t.Context(), r); !errors.Is(err, errSilent) || time.Since(began) != want {
					t.Errorf("%s that is cut off: %v after %v, want %v", name, err, time.Since(began), want)
				}
			}
			west.cut.Store(false)
			if err := request(Patiently(t.Context()), r); err != nil {
				t.Errorf("a long check fails after %s was silent once: %v", name, err)
			}
		})
	}
}
