package peer

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

func TestAForwardedShardErrorKeepsItsText(t *testing.T) {
	sent := fmt.Errorf("%w; retry", engine.ShardError("etcd cluster 1 is unavailable"))
	got := decodeError(encodeError(sent), "g")
	if !errors.Is(got, engine.ErrUnavailable) || !errors.As(got, new(engine.ShardError)) || got.Error() != sent.Error() {
		t.Errorf("got %#v, want a ShardError with the text %q", got, sent)
	}
}
