package netproxy

import "time"

// This file models packet loss. A proxy cannot drop a packet, so it delays each write as TCP's retransmissions would.

const (
	// leastTimeout is what Linux adds to the round trip for its first retransmission.
	leastTimeout = 200 * time.Millisecond
	// mostRetransmissions keeps the doubled timeout near Linux's limit of two minutes.
	mostRetransmissions = 10
)

// Lose sets Shape.Loss in both directions, and keeps the rest of their shapes.
func (k *Link) Lose(share float64) error {
	for _, d := range []Direction{Forth, Back} {
		s, _ := k.shape(d)
		s.Loss = share
		if err := k.Shape(d, s); err != nil {
			return err
		}
	}
	return nil
}

// retransmissions returns the delay of a packet. It is lost n times if luck, which is uniform in (0, 1], is at most Loss to the power of n.
func (s Shape) retransmissions(luck float64) (delay time.Duration) {
	timeout := leastTimeout + 2*s.Delay
	for n, chance := 0, s.Loss; luck <= chance && n < mostRetransmissions; n, chance = n+1, chance*s.Loss {
		delay += timeout << n
	}
	return delay
}
