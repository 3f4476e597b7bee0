package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/inventory"
)

// checkSize gives the fake coordinators the real one's limit.
func checkSize(tx client.Tx) error {
	if tx.Options.Durability != client.Global {
		return nil
	}
	size := 0
	for _, b := range tx.Branches {
		size += len(b.ID+b.Account+b.Try+b.Confirm+b.Cancel) + len(b.Payload)
	}
	if size > 48<<10 { // txn.GlobalBytesMax
		return status.Errorf(codes.InvalidArgument, "the branches have %d bytes", size)
	}
	return nil
}

func (f *joinedFixture) subscribeAll() {
	in, all := newInbox(f.t), map[string]any{}
	for n := range maxSubscribers {
		all[fmt.Sprintf("s%031d", n)] = map[string]string{"url": in.url}
	}
	f.configure(`,"subscribers":` + string(encode(all)))
}

func TestABacklogIsBookedInSeveralBatches(t *testing.T) {
	f := newJoined(t)
	for n := range 80 {
		f.private(pay, fromBalance(fmt.Sprint(strings.Repeat("<", 60), n), 100, ""), 200, "paid")
	}
	f.booked(sums{"buyers": -8000, "fees": 80, "merchant": 7920})
}

func TestTheLargestMessageFitsABatch(t *testing.T) {
	f := newJoined(t)
	f.subscribeAll()
	c, err := f.currentSettings(t.Context())
	must(t, err)
	l := &ledger{id: "shop", name: "shop"}
	for _, letter := range []string{"a", "<", "a"} {
		items := slices.Repeat([]inventory.Item{{SKU: strings.Repeat(letter, 64), N: 1}}, 100)
		l.entries = append(l.entries, entry{message: message{Items: items}})
	}
	var got []string
	for len(l.entries) > 0 {
		changes := f.nextBatch(c, nil, l)
		must(t, f.store.Commit(t.Context(), changes...))
		b, err := decode[batch](store.Account{Record: *changes[1].Write})
		must(t, err)
		for _, m := range b.Messages {
			got = append(got, fmt.Sprint(len(m.Items), m.ItemsOmitted))
		}
	}
	equal(t, "items", got, []string{"100 false", "0 true", "100 false"})
}

func TestEveryAcceptedRefundCanFinish(t *testing.T) {
	for name, c := range map[string]struct {
		prefix string
		least  int
	}{"short numbers": {"refund-2026-12-", 50}, "escaped numbers": {strings.Repeat("<", 60), 20}} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.want(pay, card("1", 100_000, ""), 200, "paid")
			var accepted int
			_, _, err := f.updatePayment(t.Context(), paymentID("shop", "1"), func(p *payment) (books.Counters, error) {
				for p.requestRefund(refundRequest{RefundNo: fmt.Sprint(c.prefix, accepted), Amount: 1000}, f.clock()) == nil {
					accepted++
				}
				return nil, nil
			})
			must(t, err)
			for range 5 {
				f.after(time.Minute)
			}
			equal(t, "refunds", f.balanced().Refunds, map[state]int{refunded: accepted})
			if accepted < c.least {
				t.Errorf("only %d refunds were accepted", accepted)
			}
		})
	}
}

func TestOversizedSettingsAreRefusedWithTheLimit(t *testing.T) {
	f := newFixture(t)
	list := encode(slices.Repeat([]string{"13800000000"}, 4000))
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"cheap":{"currencies":["CNY"]}},"lists":{"blocked":`+string(list)+`}}`, 400, "the limit is 49152")
}
