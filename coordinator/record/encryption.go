package record

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/internal/encryption"
	"github.com/lockstep-tx/lockstep/region/format"
)

// The purposes are part of the stored format and must never change.
const (
	purposeClosed   = "closed"
	purposeProgress = "progress"
)

// Encrypt returns the stored form of a value that holds transaction data. Without a keyset that is the value itself.
func Encrypt(purpose string, value []byte) ([]byte, error) { return encryption.Encrypt(purpose, value) }

// Decrypt reverses Encrypt. Its error is format.ErrNoKey or ErrCorrupt.
func Decrypt(purpose string, stored []byte) ([]byte, error) {
	value, err := encryption.Decrypt(purpose, stored)
	if errors.Is(err, encryption.ErrDamaged) {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return value, err
}

// Encrypted reports whether a stored value is encrypted. Searching such bytes says nothing about the value.
func Encrypted(stored []byte) bool { return encryption.Encrypted(stored) }

// encrypted returns the stored form of the part that was encoded.
func (e *encoder) encrypted(purpose string) ([]byte, error) {
	if e.err != nil {
		return nil, e.err
	}
	return Encrypt(purpose, e.b)
}

// part is a closed or progress part.
type part interface {
	proto.Message
	GetPhase() uint32
}

// decodePart reads the stored form of a part.
func decodePart(purpose string, stored []byte, into part) error {
	plain, err := Decrypt(purpose, stored)
	if err == nil {
		plain, err = expand(plain)
	}
	if err != nil {
		return err
	}
	if err := proto.Unmarshal(plain, into); err != nil {
		return fmt.Errorf("%w: %s part: %w", ErrCorrupt, purpose, err)
	}
	// An encrypted or compressed part with a damaged header would otherwise read as an empty one.
	if into.GetPhase() == 0 && len(into.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("%w: %s part: it has unknown fields and no phase", ErrCorrupt, purpose)
	}
	return nil
}

// FinishPhase returns the phase in the body of a finish event.
func FinishPhase(body []byte) (txn.Phase, error) {
	if err := checkVersion(format.Record, body); err != nil {
		return 0, err
	}
	progress := &recordpb.Progress{}
	err := decodePart(purposeProgress, body, progress)
	return txn.Phase(progress.Phase), err
}

// checkKeys returns format.ErrNoKey if the event's body needs a key that the process lacks.
func checkKeys(e *Event) error {
	if e.Kind == KindCarry {
		if carried := (&recordpb.Record{}); proto.Unmarshal(e.Body, carried) == nil {
			return cmp.Or(encryption.CheckKey(carried.Closed), encryption.CheckKey(carried.Progress))
		}
	}
	return encryption.CheckKey(e.Body)
}
