package place

import (
	"errors"
	"net"
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestAStoppedGRPCParticipantFailsItsCheck(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Place{cfg: Config{Self: "east"}}
	part := &registry.Participant{Endpoints: map[string]string{"east": listener.Addr().String() + "/shop.Stock"}}
	_, err = p.CheckParticipant(t.Context(), part)
	if err = errors.Join(err, listener.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := p.CheckParticipant(t.Context(), part); err == nil {
		t.Error("the stopped participant passed")
	}
}
