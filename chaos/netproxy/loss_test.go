package netproxy

import (
	"testing"
	"time"
)

func TestEachLossOfAPacketDoublesItsTimeout(t *testing.T) {
	lossy := Shape{Delay: 40 * time.Millisecond, Loss: 0.3}
	for luck, want := range map[float64]time.Duration{0.31: 0, 0.29: 280, 0.08: 280 + 560, 0.02: 280 + 560 + 1120} {
		if got := lossy.retransmissions(luck); got != want*time.Millisecond {
			t.Errorf("with luck %v: got %v, want %d ms", luck, got, want)
		}
	}
}
