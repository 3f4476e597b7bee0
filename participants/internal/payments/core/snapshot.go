package core

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// Snapshot is an account as its home reported it. It guides a request; the try checks every rule again under a lock.
type Snapshot struct {
	Account
	Region string
	// Stale says why the home could not be read. The account is then this region's replica.
	Stale error
	// FailedRegion may have unreplicated changes to the account.
	FailedRegion string
	blocked      bool
	// Format is the data format that the deployment has chosen, or 0 if it has not chosen one.
	Format int
	// epoch is that of the account's slot.
	epoch int64
	// Survives means that the slot is under --survive region.
	Survives bool
	// isProvisional means that the home may have been failed over; see provisional.go.
	isProvisional bool
}

// View has the accounts that one request has read, by id.
type View map[string]Snapshot

// SnapshotOf decodes the result of a read.
func SnapshotOf(value *client.AccountValue) (snap Snapshot, err error) {
	snap.Region, snap.FailedRegion, snap.blocked = value.GetRegion(), value.GetFailedRegion(), value.GetBlocked()
	snap.Format, snap.epoch = int(value.GetFormat()), value.GetEpoch()
	snap.Survives = value.GetSurvives()
	snap.isProvisional = value.GetProvisional()
	switch {
	case value.GetError() != "":
		kind, _, owner := SplitID(value.GetAccount())
		if kind == KindOrder || kind == KindKey {
			kind = KindMerchant
		}
		snap.Stale = Unavailable(value, fmt.Sprintf("is the home of %s %q", kind, owner))
	case len(value.GetValue()) == 0: // The region has not adopted the account yet.
		snap.Stale = ErrBusy
	default:
		err = json.Unmarshal(value.GetValue(), &snap.Account)
	}
	return snap, err
}

// Missing returns the answer if something is not in the snapshot: absent, unless the snapshot may be incomplete.
func (snap Snapshot) Missing(absent error) error {
	switch {
	case snap.Stale != nil:
		return snap.Stale
	case snap.FailedRegion != "":
		return RecoveryProblem("it is not known here, but region %s may have committed it and has not recovered from its failover", snap.FailedRegion)
	}
	return absent
}

// lacking returns the ids that are neither empty nor in v.
func (v View) lacking(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, loaded := v[id]
		return loaded || id == ""
	})
}

// stale returns why one of an operation's accounts could not be read in its home, or nil.
func (v View) stale(op Operation) error {
	for _, id := range op.Accounts() {
		if err := v[id].Stale; err != nil {
			return err
		}
	}
	return nil
}
