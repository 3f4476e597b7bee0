package sagas

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

func TestTheCheckComparesEffectsWithAnswers(t *testing.T) {
	plain, refused := kind{want: history.Committed}, kind{want: history.Aborted, steps: [stepCount]behavior{2: refuses}}
	message := kind{isMessage: true, isPrepared: true}
	commit, abort := []history.Value{history.Committed}, []history.Value{history.Aborted}
	for name, c := range map[string]struct {
		kind kind
		// calls has step numbers, negative for compensations. 0 is the check-back.
		calls   []int
		answers []history.Value
		want    string
	}{
		"a repeated action":          {plain, []int{1, 2, 2, 3, 1}, commit, ""},
		"a late action":              {kind{}, []int{1, -2, -1, 2}, abort, ""},
		"a compensated refusal":      {refused, []int{1, 2, 3, -3, -2, -1}, abort, ""},
		"a missing step":             {plain, []int{1, 2}, commit, "2 of 3 steps"},
		"a missing compensation":     {refused, []int{1, 2, 3, -3, -2}, abort, "1 of 3 steps"},
		"a forgotten half":           {plain, []int{1}, nil, "1 of 3 steps"},
		"a needless abort":           {plain, []int{1, -2, -1}, abort, "require that it is committed"},
		"two answers":                {plain, []int{1, 2, 3}, []history.Value{history.Committed, history.Aborted}, "and then as aborted"},
		"an early action":            {plain, []int{1, 3, 2}, commit, "step 3 was called while"},
		"an early compensation":      {refused, []int{1, 2, 3, -1, -2}, abort, "compensated before step 2"},
		"a message after a rollback": {message, []int{0, 1, 2, 3}, commit, "require that it is aborted"},
	} {
		t.Run(name, func(t *testing.T) {
			w := &Workload{byGid: map[string]*transaction{}}
			tx := w.add(&c.kind, anySlot)
			for _, call := range c.calls {
				switch {
				case call > 0:
					tx.act(call - 1)
				case call < 0:
					tx.compensate(-call - 1)
				case tx.checkBack() != http.StatusConflict:
					t.Fatal("the check-back has succeeded without a local commit")
				}
			}
			for _, answer := range c.answers {
				tx.noteAnswer(answer, "east")
			}
			got := strings.Join(w.Check().Violations, "; ")
			if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("got the violations %q, want %q", got, c.want)
			}
		})
	}
}
