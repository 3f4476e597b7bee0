package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// differingSlot stands for two databases that differ in one account of slot 2. It records the steps that matter to the pause.
type differingSlot struct {
	steps    []string
	widest   int64
	timesOut string
}

func (d *differingSlot) endpoint(term int64) Endpoint {
	return func(_ context.Context, path string, body []byte) ([]byte, error) {
		var in struct {
			Window          int64
			Block, Compared bool
		}
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, err
		}
		action := strings.TrimPrefix(path, Path+"?do=")
		if action == d.timesOut {
			return nil, context.DeadlineExceeded
		}
		if in.Block || in.Compared {
			d.steps = append(d.steps, action)
		}
		d.widest = max(d.widest, in.Window)
		return json.Marshal(map[string]any{
			DoCursors: map[int]Cursor{1: {}, 2: {}}, DoRead: Page{Last: true}, DoWrite: []int{2},
			DoBuckets: map[int]Bucket{0: {1, term}}, DoTerms: map[string]int64{"ann": term}, DoImport: map[string]Difference{"ann": {}},
		}[action])
	}
}

func TestADifferenceDelaysOnlyItsSlotAndATimeoutAdoptsNothing(t *testing.T) {
	for timesOut, want := range map[string][]string{
		"":        {"adopt [1]", DoImport, DoWrite, "adopt [2]"},
		DoRead:    nil,
		DoBuckets: {"adopt [1]"},
		DoImport:  {"adopt [1]"},
	} {
		d := &differingSlot{timesOut: timesOut}
		err := CatchUp{Source: d.endpoint(1), Target: d.endpoint(2)}.CompleteEach(t.Context(), []int{1, 2}, func(ready []int) error {
			d.steps = append(d.steps, fmt.Sprint("adopt ", ready))
			return nil
		})
		if !slices.Equal(d.steps, want) || errors.Is(err, context.DeadlineExceeded) != (timesOut != "") || d.widest > wideWindow {
			t.Errorf("with a timeout of %q: %q, a window of %d, %v", timesOut, d.steps, d.widest, err)
		}
	}
}
