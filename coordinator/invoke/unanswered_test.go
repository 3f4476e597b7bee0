package invoke

import (
	"io"
	"net/url"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

func TestACallThatTheAllowListRefusesIsNotUnanswered(t *testing.T) {
	t.Parallel()
	for want, cause := range map[bool]error{true: io.EOF, false: &NotAllowedError{}} {
		var res engine.CallResult
		if unknown(&res, &url.Error{Err: cause}); res.Unanswered != want {
			t.Errorf("after %v, Unanswered is %t", cause, res.Unanswered)
		}
	}
}
