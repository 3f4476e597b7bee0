package discovery

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/evaluation"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestRegistriesOverTLS(t *testing.T) {
	dir := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(evaluation.Write(evaluation.Options{Dir: dir, Admin: "ann"}))
	cert, key := dir+"/arbiter.crt", dir+"/arbiter.key"
	address, peer := arbitertest.FreeAddr(t), arbitertest.FreeAddr(t)
	member, err := arbiter.Start(t.Context(), arbiter.Member{Name: "a", Dir: t.TempDir(), Client: address, Peer: peer, Cluster: []string{"a=" + peer}, Cert: cert, Key: key})
	check(err)
	defer member.Close()
	pair, err := tls.LoadX509KeyPair(cert, key)
	check(err)
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "[]", http.StatusOK) }))
	agent.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	agent.StartTLS()
	defer agent.Close()

	lookUp := func(address string) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		at, err := ParseRegistry(address)
		check(err)
		source := openRegistry(at, dialDirectly)
		_, err = source.lookUp(ctx, Target{Name: "wallet"})
		check(source.close())
		return err
	}
	check(lookUp("etcd://" + address + "?ca=" + dir + "/ca.crt"))
	check(lookUp("consul://" + agent.Listener.Addr().String() + "?ca=" + dir + "/ca.crt"))
	if err := lookUp("consul://" + agent.Listener.Addr().String() + "?tls=true"); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("an unknown CA: %v", err)
	}
}
