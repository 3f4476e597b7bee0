package replica

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
)

func TestEventOfNewerFormatIsNotSkipped(t *testing.T) {
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := faulty(d)
		before, after := east.tagged("a", 0, 1), east.tagged("a", 1, 1)
		slot := before[0].Slot
		newer, err := proto.Marshal(&recordpb.Event{FormatVersion: 2})
		if err != nil {
			t.Fatal(err)
		}
		east.events(eventsOf(before)...)
		east.send(slot, []byte("a new kind of key"), newer)
		east.events(eventsOf(after)...)
		west.has(before)
		eventually(t, "the event is refused repeatedly", func() string {
			if n := counted(t, west, "lockstep_replication_oddities_total"); n < 3 {
				return fmt.Sprint(n, " refusals")
			}
			return ""
		})
		offsets, err := west.journal.Offsets(t.Context(), east.index)
		if want := int64(len(eventsOf(before))); err != nil || offsets[slot%4] != want {
			t.Errorf("the stored offsets are %v (%v), want %d", offsets, err, want)
		}
		if west.lacks(&after[0]) == "" {
			t.Error("the events after the newer one were applied")
		}
	})
}
