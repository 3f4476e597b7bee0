package encryption

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/tink-crypto/tink-go/v2/daead"
	"github.com/tink-crypto/tink-go/v2/insecurecleartextkeyset"
	"github.com/tink-crypto/tink-go/v2/keyset"
	"github.com/tink-crypto/tink-go/v2/proto/tink_go_proto"
	"github.com/tink-crypto/tink-go/v2/tink"
)

// loaded is one version of a keyset file.
type loaded struct {
	handle  *keyset.Handle
	cipher  tink.DeterministicAEAD
	oldest  tink.DeterministicAEAD // encrypts with the first enabled key
	ids     []uint32               // of the enabled keys
	primary uint32
}

func load(path string) (*loaded, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("the keyset %s is not a regular file", path)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("the keyset cannot be read: %w", err)
	}
	handle, err := insecurecleartextkeyset.Read(keyset.NewJSONReader(bytes.NewReader(raw)))
	if err != nil { // The parser's error can quote key material.
		return nil, fmt.Errorf("%s is not a Tink keyset in cleartext JSON with an enabled primary key", path)
	}
	cipher, err := daead.New(handle)
	if err != nil {
		return nil, fmt.Errorf("%s must contain only AES256_SIV keys: %w", path, err)
	}
	info := handle.KeysetInfo()
	keys := &loaded{handle: handle, cipher: cipher, primary: info.GetPrimaryKeyId()}
	for _, key := range info.GetKeyInfo() {
		if key.GetOutputPrefixType() != tink_go_proto.OutputPrefixType_TINK {
			return nil, fmt.Errorf("key %d in %s must have the output prefix type TINK", key.GetKeyId(), path)
		}
		if key.GetStatus() == tink_go_proto.KeyStatusType_ENABLED {
			keys.ids = append(keys.ids, key.GetKeyId())
		}
	}
	if keys.oldest, err = cipherOf(handle, keys.ids[0]); err != nil {
		return nil, fmt.Errorf("key %d in %s: %w", keys.ids[0], path, err)
	}
	return keys, nil
}

func cipherOf(handle *keyset.Handle, primary uint32) (tink.DeterministicAEAD, error) {
	manager := keyset.NewManagerFromHandle(handle)
	if err := manager.SetPrimary(primary); err != nil {
		return nil, err
	}
	changed, err := manager.Handle()
	if err != nil {
		return nil, err
	}
	return daead.New(changed)
}

// Keys returns the IDs of a keyset file's enabled keys, and the ID of the one that encrypts.
func Keys(path string) (ids []uint32, primary uint32, err error) {
	keys, err := load(path)
	if err != nil {
		return nil, 0, err
	}
	return keys.ids, keys.primary, nil
}

// Cipher returns the cipher of a keyset file other than the process's own.
func Cipher(path string) (tink.DeterministicAEAD, error) {
	keys, err := load(path)
	if err != nil {
		return nil, err
	}
	return keys.cipher, nil
}

// Create writes a new keyset file with one key. It never replaces a file.
func Create(path string) (id uint32, err error) {
	manager := keyset.NewManager()
	if id, err = manager.Add(daead.AESSIVKeyTemplate()); err != nil {
		return 0, err
	}
	if err := manager.SetPrimary(id); err != nil {
		return 0, err
	}
	err = write(path, manager, func(temporary string) error { return os.Link(temporary, path) })
	if errors.Is(err, os.ErrExist) {
		return 0, fmt.Errorf("%s already exists and was not changed", path)
	}
	return id, err
}

// Add adds a key that only decrypts until it is promoted.
func Add(path string) (id uint32, err error) {
	err = update(path, func(_ *loaded, manager *keyset.Manager) error {
		id, err = manager.Add(daead.AESSIVKeyTemplate())
		return err
	})
	return id, err
}

// Promote makes a key the one that encrypts.
func Promote(path string, id uint32) error {
	return update(path, func(keys *loaded, manager *keyset.Manager) error {
		if !slices.Contains(keys.ids, id) {
			return fmt.Errorf("%s has no enabled key %d; it has %v", path, id, keys.ids)
		}
		return manager.SetPrimary(id)
	})
}

// update replaces a keyset file, keeping its owner and permissions.
func update(path string, change func(*loaded, *keyset.Manager) error) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	// Two concurrent updates could lose a key.
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // releases the lock
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("locking %s: %w", dir.Name(), err)
	}
	keys, err := load(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	manager := keyset.NewManagerFromHandle(keys.handle)
	if err := change(keys, manager); err != nil {
		return err
	}
	return write(path, manager, func(temporary string) error {
		owner := info.Sys().(*syscall.Stat_t)
		if err := errors.Join(os.Chown(temporary, int(owner.Uid), int(owner.Gid)), os.Chmod(temporary, info.Mode().Perm())); err != nil {
			return err
		}
		return os.Rename(temporary, path)
	})
}

// write stores the keyset durably in a private temporary file, which publish then gives the name path.
func write(path string, manager *keyset.Manager, publish func(temporary string) error) error {
	handle, err := manager.Handle()
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".keyset-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // already gone after a rename
	if err := errors.Join(insecurecleartextkeyset.Write(handle, keyset.NewJSONWriter(file)), file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := publish(file.Name()); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
