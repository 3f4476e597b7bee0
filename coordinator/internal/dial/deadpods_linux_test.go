package dial_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/coordinator/peer"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// service is a name in httptest's certificate.
const service = "pods.example.com"

var deadPods, livePod = [][4]byte{{127, 0, 0, 2}, {127, 0, 0, 3}}, [4]byte{127, 0, 0, 1}

// TestMain answers DNS queries in memory and turns proxies off, so no test reaches another host.
func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			if err := errors.Join(answerQuery(server), server.Close()); err != nil {
				fmt.Println("DNS:", err)
			}
		}()
		return client, nil
	}}
	if err := os.Setenv("NO_PROXY", "*"); err != nil {
		panic(err)
	}
	m.Run()
}

// answerQuery lists the dead pods and then the live one for service. Other names have no address.
func answerQuery(conn net.Conn) error {
	const header, typeA = 12, 1
	var length uint16
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return err
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil {
		return err
	}
	name, rest, _ := bytes.Cut(query[header:], []byte{0})
	var pods [][4]byte
	if bytes.HasPrefix(name, []byte("\x04pods")) && binary.BigEndian.Uint16(rest) == typeA {
		pods = append(append(pods, deadPods...), livePod)
	}
	reply := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, byte(len(pods)), 0, 0, 0, 0}, query[header:header+len(name)+5]...)
	for _, ip := range pods {
		reply = append(append(reply, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 5, 0, 4), ip[:]...)
	}
	_, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// behindDeadPods returns the service's address for a listener. Each dead pod has a full accept queue, so Linux drops its packets.
func behindDeadPods(t *testing.T, live net.Listener) string {
	port := live.Addr().(*net.TCPAddr).Port
	for _, ip := range deadPods {
		socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		must(t, err)
		t.Cleanup(func() { must(t, syscall.Close(socket)) })
		must(t, syscall.Bind(socket, &syscall.SockaddrInet4{Port: port, Addr: ip}))
		must(t, syscall.Listen(socket, 0))
		queued, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: ip[:], Port: port})
		must(t, err)
		t.Cleanup(func() { must(t, queued.Close()) })
	}
	return fmt.Sprint(service, ":", port)
}

func startHTTP(t *testing.T, start func(http.Handler) *httptest.Server) (*httptest.Server, string) {
	server := start(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(server.Close)
	return server, behindDeadPods(t, server.Listener)
}

func startGRPC(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server, ended := grpc.NewServer(), make(chan error, 1)
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { ended <- server.Serve(listener) }()
	t.Cleanup(func() { server.Stop(); must(t, <-ended) })
	return behindDeadPods(t, listener)
}

func confirm(t *testing.T, url, allowed string) engine.CallResult {
	allow, err := invoke.ParseAllow([]string{allowed})
	must(t, err)
	invoker, done := invoke.New(invoke.Config{Allow: allow}), make(chan engine.CallResult, 1)
	defer invoker.Close()
	invoker.Start(&engine.Call{Gid: "g", Mode: txn.ModeTCC, Branch: "01", Op: txn.OpConfirm, OpWord: "confirm", Attempt: 1, URL: url, Timeout: 10 * time.Second},
		func(result engine.CallResult) { done <- result })
	return <-done
}

func TestBranchCallsPassDeadPods(t *testing.T) {
	_, address := startHTTP(t, httptest.NewServer)
	for _, url := range []string{"http://" + address, startGRPC(t) + healthpb.Health_Check_FullMethodName} {
		if got := confirm(t, url, service); got.Outcome != txn.Done {
			t.Errorf("%s: %v: %s", url, got.Outcome, got.Text)
		}
	}
}

func TestTheAllowListAppliesToEachAddress(t *testing.T) {
	_, address := startHTTP(t, httptest.NewServer)
	if got := confirm(t, "http://"+address, "127.0.0.1"); got.Outcome != txn.Done {
		t.Errorf("the allowed pod was not called: %s", got.Text)
	}
	if got := confirm(t, "http://"+address, "127.0.0.9"); got.Outcome != txn.Unknown || !strings.Contains(got.Text, "not allowed") {
		t.Errorf("no pod is allowed, but the call ended %v: %s", got.Outcome, got.Text)
	}
}

func TestForwardingPassesDeadPods(t *testing.T) {
	client := peer.NewClient(nil)
	defer client.Close()
	if client.Probe(t.Context(), startGRPC(t)) != nil {
		t.Error("the live coordinator was not reached")
	}
}

func TestTLSPassesDeadPodsAndVerifiesTheName(t *testing.T) {
	server, address := startHTTP(t, httptest.NewTLSServer)
	dialer, config := dial.Dialer{Timeout: 3 * time.Second}, server.Client().Transport.(*http.Transport).TLSClientConfig
	conn, err := dialer.DialTLS(t.Context(), "tcp", address, config)
	must(t, err)
	must(t, conn.Close())
	_, err = dialer.DialTLS(t.Context(), "tcp", strings.Replace(address, service, "pods.test", 1), config)
	if _, refused := errors.AsType[*tls.CertificateVerificationError](err); !refused {
		t.Errorf("a certificate for another name gave %v", err)
	}
}

// The CLI sends a write to the next coordinator only after such an error.
func TestEveryFailureIsADialError(t *testing.T) {
	server, address := startHTTP(t, httptest.NewServer)
	server.Close()
	for _, address := range []string{address, "unknown.test:80", "no-port"} {
		_, err := dial.Dialer{Timeout: 300 * time.Millisecond}.DialContext(t.Context(), "tcp", address)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			t.Errorf("%s: got %#v", address, err)
		}
	}
}
