package takeover

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestAPartlyPostedCommitIsListedOnceForReview(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	s := &Service{Dependencies: Dependencies{Region: "east", Arbiter: a, Log: slog.New(slog.DiscardHandler)}}
	for range 2 {
		if err := s.ListPartlyPosted(t.Context(), "g", errors.New("branch b: its try was refused")); err != nil {
			t.Fatal(err)
		}
	}
	found, err := reconcile.List(t.Context(), a)
	if err != nil || len(found) != 1 || found[0].Gid != "g" || found[0].Status != reconcile.Quarantined || !strings.Contains(found[0].Text, "branch b") {
		t.Errorf("got %+v, %v", found, err)
	}
}
