package channel_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/iso8583"
	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

var cards = []channel.Kind{channel.Card}

// host accepts connections on l and passes each request to answer. It hangs up when answer returns no message.
func (f *fixture) host(l net.Listener, answer func(connection int, m iso8583.Message) []iso8583.Message) string {
	f.Cleanup(func() { f.ok(l.Close()) })
	serve := func(number int, conn net.Conn) error {
		for {
			m, err := iso8583.ReadMessage(conn)
			if err != nil {
				return err
			}
			replies := answer(number, m)
			if len(replies) == 0 {
				return nil
			}
			for _, reply := range replies {
				frame, err := reply.Frame()
				if err == nil {
					_, err = conn.Write(frame)
				}
				if err != nil {
					return err
				}
			}
		}
	}
	go func() {
		for number := 1; ; number++ {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = serve(number, conn), conn.Close() }() // the adapter reports a failed connection
		}
	}()
	return l.Addr().String()
}

func (f *fixture) listen() net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	f.ok(err)
	return l
}

func TestAReversalWinsOverItsDelayedAuthorization(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		o := f.order("late")
		f.want(channel.Closed)(f.west.Close(f.Context(), o))
		f.want(channel.Declined)(f.east.Start(f.Context(), o))
		if state := f.state(o.ID); state != channel.Closed {
			f.Errorf("the order is %s", state)
		}
	})
}

func TestCardResponseCodes(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		o := f.order("declined")
		o.CardToken = "4000000000000002"
		if r := f.want(channel.Declined)(f.east.Start(f.Context(), o)); r.Code != "51" {
			f.Errorf("got %+v", r)
		}
		// This host answers with the order's id as the code.
		card := f.with("address", f.host(f.listen(), func(_ int, m iso8583.Message) []iso8583.Message {
			m.Amount = "000000000001"
			return []iso8583.Message{m.Reply(m.OrderID)}
		}))
		for _, code := range []string{"96", "68", "94"} {
			f.unknown(card.Start(f.Context(), f.order(code)))
		}
		for _, code := range []string{"10", "00"} { // 00 approves another amount
			f.want(channel.PartlyAuthorized)(card.Start(f.Context(), f.order(code)))
			f.want(channel.Undetermined)(card.Capture(f.Context(), f.order(code)))
		}
		for _, code := range []string{"25", "21", "12"} {
			f.want(channel.Undetermined)(card.Close(f.Context(), f.order(code)))
		}
		f.want(channel.Closed)(card.Close(f.Context(), f.abandoned("25")))
	})
}

func TestCardResponsesAreMatchedByOrderAndType(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		var pending iso8583.Message
		card := f.with("address", f.host(f.listen(), func(_ int, m iso8583.Message) []iso8583.Message {
			if m.Type == iso8583.Authorization { // the host answers only after its echo test
				pending = m
				return []iso8583.Message{{Type: iso8583.Network, Trace: "000001", NetworkCode: "301"}}
			}
			otherOrder, otherType := pending.Reply("00"), pending.Reply("00")
			otherOrder.OrderID, otherType.Type = "sametrace", "0210"
			return []iso8583.Message{otherOrder, otherType, pending.Reply("51"), pending.Reply("51")}
		}))
		for _, id := range []string{"o1", "o2"} {
			f.want(channel.Declined)(card.Start(f.Context(), f.order(id)))
		}
	})
}

func TestCardReconnects(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		card := f.with("address", f.host(f.listen(), func(connection int, m iso8583.Message) []iso8583.Message {
			switch connection {
			case 1: // hangs up
				return nil
			case 2: // stays open and silent
				<-f.Context().Done()
			}
			return []iso8583.Message{m.Reply("00")}
		}))
		f.unknown(card.Start(f.Context(), f.order("o1")))
		f.want(channel.Closed)(f.persist(func(ctx context.Context) (channel.Result, error) { return card.Close(ctx, f.order("o1")) }))
	})
}

func TestCardOverMutualTLS(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		ca := testca.New(f.T)
		merchant := ca.Issue(f.T, "merchant")
		config := ca.Client(ca.Issue(f.T, "acquirer"))
		config.ClientCAs, config.ClientAuth = config.RootCAs, tls.RequireAndVerifyClientCert
		address := f.host(tls.NewListener(f.listen(), config), func(_ int, m iso8583.Message) []iso8583.Message { return []iso8583.Message{m.Reply("00")} })
		start := func(trusted string) (channel.Result, error) {
			file := filepath.Join(f.TempDir(), "channels.yaml")
			f.ok(os.WriteFile(file, fmt.Appendf(nil, "channels: [{name: c, protocol: iso8583, address: %q, merchant_id: 1, terminal_id: 1, "+
				"tls: true, tls_ca_file: %q, tls_cert_file: %q, tls_key_file: %q}]", address, trusted, merchant.Cert, merchant.Key), 0o600))
			ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
			defer cancel()
			return f.load(file)["c"].Start(ctx, f.order("o1"))
		}
		f.want(channel.Authorized)(start(ca.Cert))
		if _, err := start(testca.New(f.T).Cert); !errors.Is(err, channel.ErrNotSent) {
			f.Errorf("with an untrusted host: %v", err)
		}
	})
}
