package replicated_test

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// An account's home lacks a posting after a handover or a restore, so only its own rows can show that an apply is an echo.
func TestAnApplyAtTheHomeIsSkippedOnlyIfItsPostingIsThere(t *testing.T) {
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			s := newBatchSite(t, create, "has", "lacks")
			s.switchToFormat4()
			s.batch(spendCall("g", "try", "has", 1))
			s.batch(spendCall("g", "confirm", "has", 1))
			echo, needed := spendCall("g", "apply", "has", 1), spendCall("h", "apply", "lacks", 1)
			echo.Headers = map[string]string{barrier.HeaderRepair: "resent"}
			needed.Headers = echo.Headers
			s.reads = 0
			if got := slices.Concat(s.batch(echo, needed), s.batch(echo, needed)); !slices.Equal(got, []uint32{200, 200, 200, 200}) {
				t.Errorf("the applies got %v", got)
			}
			if s.p.Barrier().Dialect() == barrier.PostgreSQL && s.reads != 1 {
				t.Errorf("%d rows were read for one posting", s.reads)
			}
			s.wantStored(0, 0)
			for _, user := range []string{"has", "lacks"} {
				if got, _, err := s.accounts.Read(t.Context(), user); err != nil || got != (credits{Free: 299, Spent: 1}) {
					t.Errorf("%s has %+v (%v)", user, got, err)
				}
			}
		})
	}
}
