package place

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the at-risk policy in force for a region whose journal has lost events while its etcd survived.
//
// Its hand-back looks complete, although the lost transactions are not posted yet. The recovery records the epochs before it fails
// them over, and Settled reads that record. No coordinator therefore removes their markers, even after a restart.

// givenUpTable has a row for each region, with the latest epoch of each slot whose events it has lost.
// An epoch is never used twice, so an old entry has no effect.
const givenUpTable = "given-up"

func readGivenUp(ctx context.Context, a *arbiter.Arbiter, region string) (arbiter.Row, map[int]slot.Epoch, error) {
	epochs := map[int]slot.Epoch{}
	row, err := a.GetJSON(ctx, givenUpTable, region, &epochs)
	return row, epochs, err
}

// RecordGivenUp notes, by slot, the epochs whose events a region has lost. Call it before their failover.
func RecordGivenUp(ctx context.Context, a *arbiter.Arbiter, region string, epochs map[int]slot.Epoch) error {
	row, all, err := readGivenUp(ctx, a, region)
	if err != nil {
		return err
	}
	maps.Copy(all, epochs)
	if row.Value, err = json.Marshal(all); err == nil {
		_, err = a.Put(ctx, givenUpTable, row)
	}
	return err
}

// requireNotGivenUp returns engine.ErrGivenUp if only a recovery may remove this region's marker of a slot.
func (p *Place) requireNotGivenUp(ctx context.Context, m engine.Move) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, epochs, err := readGivenUp(ctx, p.cfg.Arbiter, p.cfg.Self)
	if lost, given := epochs[m.Slot]; err == nil && given && lost == m.Owner.LostBy(p.index) {
		return engine.ErrGivenUp
	}
	return err
}
