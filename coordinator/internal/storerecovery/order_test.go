package storerecovery

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// A seed from several databases can store a recent row before expired ones.
func TestSpreadSeedsRecentRowIsFoundBehindExpiredOnes(t *testing.T) {
	ctx := t.Context()
	j, err := journal.Open(ctx, "sqlite:"+t.TempDir()+"/j")
	if err != nil {
		t.Fatal(err)
	}
	var maker sample.Maker
	rows := []engine.Row{maker.Row(sample.Payment{Gid: "recent", BegunAt: 900_000})}
	for i := range journalPage + 1 {
		rows = append(rows, maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint(i)), BegunAt: 1}))
	}
	appendErr := j.Append(ctx, rows)
	_, trimErr := j.Trim(ctx, 800_000, 0, len(rows))
	r, strays := &recovery{Service: &Service{Journal: j}, owners: OneRegion("east").Owners(), table: registry.NewTable(nil)}, unregistered{}
	_, err = r.noteJournal(ctx, strays, 0, math.MaxInt64)
	if err := errors.Join(appendErr, trimErr, err, j.Close()); err != nil || len(strays) == 0 {
		t.Errorf("the recent row's %d addresses were noted: %v", len(strays), err)
	}
}
