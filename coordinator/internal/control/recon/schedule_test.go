package recon

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

// A source that hangs is waited for once at a look, and not for each day; what fails at once keeps no other day from being fetched.
func TestASourceThatHangsIsWaitedForOnce(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		err           error
		asked, failed string
	}{{fmt.Errorf("source: %w", context.DeadlineExceeded), "[20 21]", "[21 22 23]"}, {errors.New("503"), "[20 21 22 23]", "[21]"}} {
		var asked []string
		failed, err := inTurn([]string{"20", "21", "22", "23"}, func(day string) error {
			if asked = append(asked, day); day == "21" {
				return x.err
			}
			return nil
		})
		if fmt.Sprint(asked) != x.asked || fmt.Sprint(failed) != x.failed || !errors.Is(err, x.err) {
			t.Errorf("%v: asked for %v, failed %v, %v", x.err, asked, failed, err)
		}
	}
}
