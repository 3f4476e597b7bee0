package store

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

func TestPingNamesAnAddressThatDoesNotServeGRPC(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	address := server.Listener.Addr().String()
	coordinator, err := client.Dial(address)
	if err != nil {
		t.Fatal(err)
	}
	if err := (&Store{coordinator: coordinator.MergeReads("gateway")}).Ping(t.Context()); !strings.Contains(fmt.Sprint(err), address+" does not serve gRPC") {
		t.Error(err)
	}
	if err := coordinator.Close(); err != nil {
		t.Error(err)
	}
}
