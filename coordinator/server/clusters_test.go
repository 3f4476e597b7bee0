package server

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/journal"
)

func TestMatchingStoresAreBoundWithoutTheArbiter(t *testing.T) {
	t.Parallel()
	member, etcdErr := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	j, err := journal.Open(t.Context(), "sqlite:"+t.TempDir()+"/journal")
	if err := errors.Join(etcdErr, err); err != nil {
		t.Fatal(err)
	}
	withoutArbiter := &regions{}
	s := &Server{cfg: &config.Config{Region: "east"}, etcd: member.Client(), journal: j, regions: withoutArbiter, log: slog.New(slog.DiscardHandler)}
	if err := errors.Join(s.bindStores(t.Context()), j.Close(), member.Close()); err != nil {
		t.Error(err)
	}
}
