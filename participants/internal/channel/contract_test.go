package channel_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

var entryOrder = cmpopts.SortSlices(func(a, b simulator.Entry) bool { return a.OrderID+" "+a.RefundID < b.OrderID+" "+b.RefundID })

// A caller that follows the contract ends with the same payments and refunds as the channel, and with no open order.
func TestContractWithLostAndRepeatedMessages(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		f.sim.SetFaults("main", simulator.Faults{LoseRequests: 0.15, LoseResponses: 0.15, LoseCallbacks: 0.3, Repeat: 0.3})
		faults := []string{simulator.LostRequest, simulator.LostResponse, simulator.RepeatedRequest, simulator.RepeatedResponse}
		if f.kind != channel.Card {
			faults = append(faults[:3], simulator.LostCallback, simulator.RepeatedCallback)
		}
		missing := func(kind string) bool { return f.sim.Injected()[kind] == 0 }
		var want []simulator.Entry
		for i := 0; i < 16 || slices.ContainsFunc(faults, missing); i++ {
			if i == 500 {
				f.Fatalf("some faults never happened: %v", f.sim.Injected())
			}
			o := f.order(fmt.Sprintf("%032d", i))
			if !f.collect(o, i%4 != 0) {
				continue
			}
			want = append(want, simulator.Entry{Account: "main", OrderID: o.ID, State: channel.Paid, Amount: o.Amount, Currency: "CNY", Time: morning})
			if i%2 == 1 {
				id := fmt.Sprint("r", i)
				f.want(channel.Refunded)(f.refund(o, id, 500))
				want = append(want, simulator.Entry{Account: "main", OrderID: o.ID, RefundID: id, State: channel.Refunded, Amount: 500, Currency: "CNY", Time: morning})
			}
		}
		got := slices.DeleteFunc(f.sim.Entries(), func(e simulator.Entry) bool { return e.State == channel.Closed })
		if diff := cmp.Diff(want, got, entryOrder); diff != "" || len(want) == 0 {
			f.Errorf("the caller (-) and the channel (+) differ, or nothing was paid:\n%s", diff)
		}
	})
}

// collect starts an order once and resolves it from the other region. It reports whether the order was paid.
func (f *fixture) collect(o channel.Order, pay bool) bool {
	started, err := f.attempt(func(ctx context.Context) (channel.Result, error) { return f.east.Start(ctx, o) })
	o.Reference = started.Reference
	o.Abandoned = err != nil
	resolve, want := f.west.Close, channel.Closed
	if err == nil && pay {
		if resolve, want = f.west.Capture, channel.Paid; f.kind != channel.Card {
			f.ok(f.sim.Pay(f.Context(), started.PayURL))
			resolve = f.west.Query
		}
	}
	f.want(want)(f.persist(func(ctx context.Context) (channel.Result, error) { return resolve(ctx, o) }))
	return want == channel.Paid
}

func TestAPaidOrderStaysPaid(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		o := f.order("paid")
		paid := f.pay(o)
		if paid.Amount != 1999 || paid.Currency != "CNY" || !paid.Time.Equal(morning) || paid.Reference == "" || f.east.Kind() != f.kind {
			f.Fatalf("got %+v from a %s channel", paid, f.east.Kind())
		}
		f.elapsed.Add(int64(time.Minute))
		f.want(channel.Refunded)(f.refund(o, "r1", 1000))
		f.want(channel.Declined)(f.refund(o, "r2", 1000))
		for range 2 {
			if r := f.want(channel.Refunded)(f.refund(o, "r3", 999)); !r.Time.Equal(f.now()) {
				f.Errorf("the refund was booked at %v", r.Time)
			}
		}
		f.want(channel.Undetermined)(f.east.Refund(f.Context(), channel.Refund{Order: o, ID: "r3", Amount: 1}))
		if got := f.want(channel.Paid)(f.east.Close(f.Context(), o)); got != paid {
			f.Errorf("Close after a full refund = %+v, want %+v", got, paid)
		}
		got, err := f.east.Query(f.Context(), o)
		if f.kind == channel.Card && !errors.Is(err, errors.ErrUnsupported) || f.kind != channel.Card && got != paid {
			f.Errorf("Query after a full refund = %+v, %v", got, err)
		}
	})
}

func TestAClosedOrderCannotBePaid(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		f.want(channel.Closed)(f.west.Close(f.Context(), f.abandoned("unknown")))
		o := f.order("closed")
		started := f.start(o)
		o.Reference = started.Reference
		for range 2 {
			f.want(channel.Closed)(f.west.Close(f.Context(), o))
		}
		if f.kind == channel.Card {
			f.want(channel.Declined)(f.east.Capture(f.Context(), o))
		} else if f.sim.Pay(f.Context(), started.PayURL) == nil {
			f.Error("the payer paid a closed order")
		}
		f.want(channel.Declined)(f.refund(o, "r1", 1))
	})
}

func TestConcurrentRepeatsTakeEffectOnce(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		o := f.order("paid")
		f.pay(o)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				r, err := f.west.Refund(f.Context(), channel.Refund{Order: o, ID: "r1", Amount: 1000})
				if err != nil || r.State != channel.Refunded && r.State != channel.Processing {
					f.Errorf("got %+v, %v", r, err)
				}
			})
		}
		wg.Wait()
		f.want(channel.Refunded)(f.refund(o, "rest", 999))
	})
}

func TestAnOutageRefusesOnlyNewOrders(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		o := f.order("paid")
		f.pay(o)
		f.sim.SetFaults("main", simulator.Faults{Down: true})
		f.want(channel.Unavailable)(f.east.Start(f.Context(), f.order("refused")))
		f.unknown(f.east.Close(f.Context(), o))
		f.unknown(f.east.Refund(f.Context(), channel.Refund{Order: o, ID: "r1", Amount: 1}))
		if r, err := f.load(f.file)["other"].Start(f.Context(), f.order("refused")); err != nil || r.State == channel.Unavailable {
			f.Errorf("the other account answered %+v, %v", r, err)
		}
	})
}

func TestErrNotSent(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		cancelled, cancel := context.WithCancel(f.Context())
		cancel()
		if _, err := f.east.Start(cancelled, f.order("cancelled")); !errors.Is(err, channel.ErrNotSent) {
			f.Errorf("with a cancelled context: %v", err)
		}
		for cause, damage := range map[string]func(*channel.Order){
			"id":       func(o *channel.Order) { o.ID = "../x" },
			"amount":   func(o *channel.Order) { o.Amount = 0 },
			"currency": func(o *channel.Order) { o.Currency = "ZZZ" },
		} {
			o := f.order("invalid")
			damage(&o)
			if _, err := f.east.Start(f.Context(), o); !errors.Is(err, channel.ErrNotSent) || !strings.Contains(err.Error(), cause) {
				f.Errorf("with a bad %s: %v", cause, err)
			}
		}
		if entries := f.sim.Entries(); len(entries) != 0 {
			f.Errorf("the channel received %v", entries)
		}
		unsendable := f.abandoned("invalid")
		unsendable.Currency = "ZZZ"
		f.want(channel.Closed)(f.east.Close(f.Context(), unsendable))
	})
}

func TestStatementsMatchTheEntries(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		var orders []channel.Order
		for i, description := range []string{"", "=1+1", "a,`b\r\n\"c\",@d&e/f\x00\xff🙂", strings.Repeat("灯", 500), `"`} {
			o := f.order(fmt.Sprintf("%032d", i))
			if o.Description, o.Amount = description, int64(1+i*100_003); f.kind == channel.Card {
				o.Currency = []string{"CNY", "JPY", "KWD"}[i%3]
			}
			f.pay(o)
			orders = append(orders, o)
		}
		f.start(f.order("open"))
		f.elapsed.Add(int64(14*time.Hour - time.Second))
		f.want(channel.Refunded)(f.refund(orders[0], "lastsecond", 1))
		f.want(channel.Declined)(f.refund(orders[0], "declined", 1))
		f.elapsed.Add(int64(time.Second))
		f.want(channel.Refunded)(f.refund(orders[2], "nextday", 250))

		written := filepath.Join(f.TempDir(), "mapping.yaml")
		f.ok(f.sim.WriteMapping("main", written))
		booked := slices.DeleteFunc(f.sim.Entries(), func(e simulator.Entry) bool { return e.State != channel.Paid && e.State != channel.Refunded })
		for account, path := range map[string]string{"main": written, string(f.kind): "../../../deploy/example/recon-" + string(f.kind) + ".yaml"} {
			mapping, err := channelfile.LoadMapping(path)
			f.ok(err)
			if mapping.Channel != account || len(mapping.Warnings()) > 0 {
				f.Errorf("%s is for %s and warns %q", path, mapping.Channel, mapping.Warnings())
			}
			var got []simulator.Entry
			for day, lines := range map[string]int{"2026-03-13": 0, "2026-03-14": 6, "2026-03-15": 1} {
				entries := f.readStatement(mapping, day)
				if got = append(got, entries...); len(entries) != lines {
					f.Errorf("%s reads %d lines on %s, want %d", path, len(entries), day, lines)
				}
			}
			if diff := cmp.Diff(booked, got, entryOrder); diff != "" {
				f.Errorf("the entries (-) and the statements read with %s (+) differ:\n%s", path, diff)
			}
		}
	})
}

func (f *fixture) readStatement(mapping *channelfile.Mapping, day string) (entries []simulator.Entry) {
	file, err := f.east.Statement(f.Context(), day)
	f.ok(err)
	named, _, err := mapping.DayOf(file.Name)
	if err != nil || named != strings.ReplaceAll(day, "-", "") {
		f.Fatalf("the statement of %s is named %s: %v", day, file.Name, err)
	}
	_, err = mapping.ReadDay(bytes.NewReader(file.Data), named, func(l *channelfile.Line) error {
		e := simulator.Entry{Account: "main", OrderID: l.Payment, RefundID: l.Refund, State: channel.State(l.State.String()), Amount: l.Amount, Currency: l.Currency, Time: time.UnixMilli(l.TimeMS)}
		if l.Refund != "" && l.State == channelfile.Paid {
			e.State = channel.Refunded
		}
		entries = append(entries, e)
		return nil
	}, func(b channelfile.Bad) error { return fmt.Errorf("bad line: %+v", b) })
	f.ok(err)
	return entries
}

func TestConnectFailsOnceTheChannelIsGone(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		f.ok(f.east.(channel.Connector).Connect(f.Context()))
		f.ok(f.sim.Close())
		if err := f.west.(channel.Connector).Connect(f.Context()); err == nil {
			f.Error("a stopped channel accepts a connection")
		}
	})
}
