package arbiter

import (
	"bytes"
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
	if !bytes.HasPrefix(value, []byte(`{"epoch":"`)) {
		return json.Unmarshal(value, into)
	}
	var strict strictOwner
	if err := json.Unmarshal(value, &strict); err != nil {
		return err
	}
	if strict.Owner == nil {
		return errors.New("it has the format of a newer release")
	}
	*into = *strict.Owner
	return nil
}
