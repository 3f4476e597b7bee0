// Package encryption encrypts stored values with a Tink keyset.
//
// A coordinator's keyset belongs to the process, because records are encoded and decoded in every layer. A value is encrypted once,
// when it is encoded. Stores, hash chains and replication only see the result, so rotation never changes stored bytes.
//
// The cipher is AES-SIV. It is deterministic, so encoding stays a pure function for a given primary key, and it has
// no nonce that limits how many values one key may encrypt.
package encryption

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/tink-crypto/tink-go/v2/core/cryptofmt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lockstep-tx/lockstep/region/format"
)

// An encrypted value is a protobuf message with exactly these fields, in this order:
//
//	uint32 format_version = 1000; // 2
//	bytes encrypted = 1001;       // CRC-32 of the Tink ciphertext, then the ciphertext
//
// The checksum tells a damaged key ID, which drift repair may overwrite, from a missing key, which it must not.
const (
	versionField   = 1000
	encryptedField = 1001
	version        = 2
)

var header = protowire.AppendTag(protowire.AppendVarint(protowire.AppendTag(nil, versionField, protowire.VarintType), version), encryptedField, protowire.BytesType)

// ErrDamaged means that an encrypted value was altered.
var ErrDamaged = errors.New("the encrypted data is damaged")

// Encrypted reports whether a stored value is encrypted.
func Encrypted(stored []byte) bool { return bytes.HasPrefix(stored, header) }

// Encrypt returns the stored form of a value: the value itself if the process does not encrypt.
// Decrypt must be given the same purpose.
func Encrypt(purpose string, value []byte) ([]byte, error) {
	return active.Load().Encrypt(purpose, value)
}

// Encrypt is the function Encrypt with this keyring.
func (r *Keyring) Encrypt(purpose string, value []byte) ([]byte, error) {
	if r == nil || r.readOnly {
		return value, nil
	}
	keys, err := r.current()
	if err != nil {
		return nil, fmt.Errorf("cannot encrypt: %w", err)
	}
	ciphertext, err := keys.cipher.EncryptDeterministically(value, []byte(purpose))
	if err != nil {
		return nil, fmt.Errorf("cannot encrypt: %w", err)
	}
	out := append(make([]byte, 0, len(header)+binary.MaxVarintLen32+crc32.Size+len(ciphertext)), header...)
	out = protowire.AppendVarint(out, uint64(crc32.Size+len(ciphertext)))
	return append(binary.BigEndian.AppendUint32(out, crc32.ChecksumIEEE(ciphertext)), ciphertext...), nil
}

// Decrypt reverses Encrypt, and returns an unencrypted value as it is. Its error is format.ErrNoKey or ErrDamaged.
func Decrypt(purpose string, stored []byte) ([]byte, error) {
	return active.Load().Decrypt(purpose, stored)
}

// Decrypt is the function Decrypt with this keyring.
func (r *Keyring) Decrypt(purpose string, stored []byte) ([]byte, error) {
	if !Encrypted(stored) {
		return stored, nil
	}
	ciphertext, keys, err := r.unwrap(stored)
	if err != nil {
		return nil, err
	}
	value, err := keys.cipher.DecryptDeterministically(ciphertext, []byte(purpose))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return value, nil
}

// Pseudonym returns a substitute for a value that cannot be computed without the keyset. It uses the oldest key, so that
// a rotation does not change it.
func (r *Keyring) Pseudonym(purpose string, value []byte) ([]byte, error) {
	keys, err := r.current()
	if err != nil {
		return nil, fmt.Errorf("cannot encrypt: %w", err)
	}
	return keys.oldest.EncryptDeterministically(value, []byte(purpose))
}

// CheckKey returns format.ErrNoKey if Decrypt would. It does not report damage.
func CheckKey(stored []byte) error {
	if Encrypted(stored) {
		if _, _, err := active.Load().unwrap(stored); errors.Is(err, format.ErrNoKey) {
			return err
		}
	}
	return nil
}

// unwrap returns the ciphertext of an encrypted value, and a keyset that has its key.
func (r *Keyring) unwrap(stored []byte) ([]byte, *loaded, error) {
	body, n := protowire.ConsumeBytes(stored[len(header):])
	if n != len(stored)-len(header) || len(body) < crc32.Size+cryptofmt.TinkPrefixSize {
		return nil, nil, fmt.Errorf("%w: its length is wrong", ErrDamaged)
	}
	ciphertext := body[crc32.Size:]
	if binary.BigEndian.Uint32(body) != crc32.ChecksumIEEE(ciphertext) {
		return nil, nil, fmt.Errorf("%w: its checksum is wrong", ErrDamaged)
	}
	id := binary.BigEndian.Uint32(ciphertext[1:])
	missing := func(cause error) error {
		return fmt.Errorf("%w: the data needs key %d, but %w; nothing was changed; supply a keyset with that key (see docs/encryption.md)", format.ErrNoKey, id, cause)
	}
	if r == nil {
		return nil, nil, missing(errors.New("no keyset is configured"))
	}
	keys, err := r.current()
	if err != nil {
		return nil, nil, missing(err)
	}
	if !slices.Contains(keys.ids, id) {
		return nil, nil, missing(fmt.Errorf("%s does not have it", r.path))
	}
	return ciphertext, keys, nil
}
