package invoke

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/localca"
)

// guardedParticipant serves a participant that agrees to everything its guard admits.
func guardedParticipant(t *testing.T) (https, grpcs string, coordinator *tls.Config) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	issued, err := localca.Issue(nil, localca.Loopback("lockstep"))
	must(err)
	file, both := t.TempDir()+"/tls.pem", slices.Concat(issued.CertPEM, issued.KeyPEM)
	must(os.WriteFile(file, both, 0o600))
	log := slog.New(slog.DiscardHandler)
	guard, err := branch.NewGuard(branch.GuardOptions{Cert: file, Key: file, CA: file, Coordinators: []string{"lockstep"}, Log: log})
	must(err)
	participant := branch.NewOutside(time.Minute, nil, log)
	for _, op := range []string{"try", "confirm", "apply"} {
		participant.Handle("pay", op, func(context.Context, *barrier.Call, []byte, bool) error { return nil })
	}
	web, rpc := guard.Server("", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), "/accounts"), participant.GRPCServer(guard.GRPCOptions()...)
	a, errA := net.Listen("tcp", "127.0.0.1:0")
	b, errB := net.Listen("tcp", "127.0.0.1:0")
	must(errors.Join(errA, errB))
	ended := make(chan error, 2)
	go func() { ended <- web.ServeTLS(a, "", "") }()
	go func() { ended <- rpc.Serve(b) }()
	t.Cleanup(func() {
		rpc.Stop()
		must(web.Close())
		for range cap(ended) {
			err := <-ended
			isStopped := errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped)
			if !isStopped {
				must(err)
			}
		}
	})
	coordinator = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{issued.Pair}}
	coordinator.RootCAs.AppendCertsFromPEM(both)
	return "https://" + a.Addr().String(), grpcsScheme + b.Addr().String(), coordinator
}

func TestGuardRejectionsAreNotRefusals(t *testing.T) {
	t.Parallel()
	https, grpcs, coordinator := guardedParticipant(t)
	anonymous := &tls.Config{RootCAs: coordinator.RootCAs}
	const noCertificate, wrongURL = "set branch-cert", "check the branch's URL"
	for _, c := range []struct {
		tls           *tls.Config
		mode          txn.Mode
		op, url, want string
	}{
		{coordinator, txn.ModeTCC, "confirm", https + "/pay/confirm?account=ann", ""},
		{coordinator, txn.ModeTCC, "confirm", https + txn.SettlePath, ""},
		{coordinator, txn.ModeTCC, "apply", grpcs + "/pay/Apply", ""},
		{anonymous, txn.ModeTCC, "try", https + "/FAILURE/try", noCertificate},
		{anonymous, txn.ModeTCC, "try", grpcs + "/pay/Try", noCertificate},
		{coordinator, txn.ModeTCC, "confirm", https + "/lockstep/fence", wrongURL},
		{coordinator, txn.ModeTCC, "confirm", https + "/prefix/lockstep/%66ence", wrongURL},
		{coordinator, txn.ModeTCC, "confirm", https + "/accounts/deposits", wrongURL},
		{coordinator, txn.ModeTCC, "confirm", https + batchpb.Path, wrongURL},
		{coordinator, txn.ModeTCC, "confirm", grpcs + batchpb.Method, wrongURL},
		{coordinator, txn.ModeTCC, "confirm", https + "/pay/apply?op=apply", wrongURL},
		{coordinator, txn.ModeTCC, "confirm", https + "/pay/confirm?gid=another", wrongURL},
		{coordinator, txn.ModeWorkflow, "apply", https + "/pay/apply", wrongURL},
		{coordinator, txn.ModeWorkflow, "apply", grpcs + "/pay/Apply", wrongURL},
	} {
		call := callTo(c.url)
		call.Mode, call.OpWord, call.Slot, call.Epoch = c.mode, c.op, barrier.SlotOf(string(call.Gid)), 1
		call.Headers = map[string]string{"lockstep-call": ""}
		want := txn.Unknown
		if c.want == "" {
			want = txn.Done
		}
		if got := one(t, newInvoker(t, Config{TLS: c.tls}), call); got.Outcome != want || !strings.Contains(got.Text, c.want) {
			t.Errorf("%s at %s: %v %q, want %v %q", c.op, c.url, got.Outcome, got.Text, want, c.want)
		}
	}
}
