package etcdstore

import (
	"testing"
)

func TestTheEmbeddedMemberHasNoListener(t *testing.T) {
	member, err := StartEmbedded(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if listeners := len(member.etcd.Peers) + len(member.etcd.Clients); listeners > 0 {
		t.Errorf("it has %d listeners", listeners)
	}
	if err := member.Close(); err != nil {
		t.Error(err)
	}
}
