package health

import (
	"context"
	"encoding/json"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file keeps the last message of a region's coordinator that cannot be asked. Only status reads it.

const distressTable = "distress"

// DistressLasts is for how long status shows a message. Each failed restart renews it.
const DistressLasts = 15 * time.Minute

// Distress says why a coordinator does not answer.
type Distress struct {
	Address  string `json:"address"`
	Cause    string `json:"cause"`
	AtMillis int64  `json:"at_ms"`
}

// ReadDistress returns the zero value if the region has no message.
func ReadDistress(ctx context.Context, a *arbiter.Arbiter, region string) (found Distress, revision int64, _ error) {
	row, err := a.GetJSON(ctx, distressTable, region, &found)
	return found, row.Rev, err
}

// Write replaces the region's message. Without a Cause, it deletes one from the same address.
func (d Distress) Write(ctx context.Context, a *arbiter.Arbiter, region string) error {
	previous, revision, err := ReadDistress(ctx, a, region)
	switch {
	case err != nil || d.Cause == "" && previous.Address != d.Address:
		return err
	case d.Cause == "":
		return a.Delete(ctx, distressTable, region, revision)
	}
	value, err := json.Marshal(d)
	if err == nil {
		_, err = a.Put(ctx, distressTable, arbiter.Row{Key: region, Value: value, Rev: revision})
	}
	return err
}
