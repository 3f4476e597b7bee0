package eventlog

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/format"
)

func TestHeartbeatOfNewerFormat(t *testing.T) {
	beat := (&Beat{}).Encode()
	beat[0]++
	if _, err := DecodeBeat(beat); !errors.Is(err, format.ErrNewer) {
		t.Errorf("got %v, want ErrNewer", err)
	}
}
