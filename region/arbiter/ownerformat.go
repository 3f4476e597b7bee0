package arbiter

import (
	"encoding/json"
	"errors"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// strictOwner is format 2 of a slot's owner. An older coordinator would begin regional transactions in a strict epoch.
// It expects a number in Epoch, so it cannot read this, never learns the epoch, and cannot hold the slot.
type strictOwner struct {
	Epoch string      `json:"epoch"`
	Owner *slot.Owner `json:"format2"`
}

func encodeOwner(o slot.Owner) string {
	if !o.Strict {
		return mustJSON(o)
	}
	return mustJSON(strictOwner{"needs --survive region", &o})
}

// DecodeOwner reads the stored value of a slot's owner, in either format.
func DecodeOwner(value []byte, into *slot.Owner) error {
	err := json.Unmarshal(value, into)
	if !errors.As(err, new(*json.UnmarshalTypeError)) {
		return err
	}
	var strict strictOwner
	if json.Unmarshal(value, &strict) != nil || strict.Owner == nil {
		return err
	}
	*into = *strict.Owner
	return nil
}
