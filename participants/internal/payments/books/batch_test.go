package books

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/inventory"
)

func TestTheLargestMessageFitsABatch(t *testing.T) {
	keeper, c := &Keeper{Store: &store.Store{Time: time.Now}}, &settings.Settings{Subscribers: map[string]settings.Subscriber{}}
	for n := range settings.MaxSubscribers {
		c.Subscribers[fmt.Sprintf("s%031d", n)] = settings.Subscriber{Topic: "t"}
	}
	l := &ledger{id: "shop", name: "shop"}
	for _, letter := range []string{"a", "<", "a"} {
		items := slices.Repeat([]inventory.Item{{SKU: strings.Repeat(letter, 64), N: 1}}, 100)
		l.entries = append(l.entries, entry{Message: messages.Message{Items: items}})
	}
	var got []string
	for len(l.entries) > 0 {
		changes := keeper.nextBatch(c, nil, l)
		b, err := store.Decode[Batch](store.Account{Record: *changes[1].Write})
		if size := keeper.Store.Size(changes...); err != nil || size > store.MaxBytes {
			t.Fatalf("a batch has %d bytes: %v", size, err)
		}
		for _, m := range b.Messages {
			got = append(got, fmt.Sprint(len(m.Items), m.ItemsOmitted))
		}
	}
	if want := []string{"100 false", "0 true", "100 false"}; !slices.Equal(got, want) {
		t.Errorf("the messages have %q items, want %q", got, want)
	}
}
