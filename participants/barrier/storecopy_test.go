package barrier_test

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func TestOnlyACopysTokenMarksACopy(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		b := newCounter(t, d).b
		table := b.Table()[:strings.LastIndex(b.Table(), ".")+1] + "lockstep_store"
		for i, token := range []string{"restore-COPY", storecheck.CopyTokenPrefix + "A"} {
			if _, err := b.DB().ExecContext(t.Context(), "INSERT INTO "+table+" VALUES ('"+token+"', 1, 0, '')"); err != nil {
				t.Fatal(err)
			}
			if isCopy, err := b.IsRestoredCopy(t.Context()); err != nil || isCopy != (i == 1) {
				t.Errorf("with %s, it is a copy: %v, %v", token, isCopy, err)
			}
		}
	})
}
