package backup

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/tink-crypto/tink-go/v2/streamingaead/subtle"
	"github.com/tink-crypto/tink-go/v2/tink"
)

// An encrypted backup has a random data key, which encrypts each file with Tink's streaming AES-GCM. The keyset encrypts the
// data key with the manifest as associated data. The manifest has the files' checksums, so nothing can be altered unnoticed.
const (
	dataKeyBytes = 32
	segmentBytes = 1 << 20
)

// transform replaces a local file with its encrypted or decrypted form.
func (l *Local) transform(name string, apply func(cipher tink.StreamingAEAD, out io.Writer, in io.Reader) error) error {
	if l.dataKey == nil {
		return nil
	}
	cipher, err := subtle.NewAESGCMHKDF(l.dataKey, "SHA256", dataKeyBytes, segmentBytes, 0)
	if err != nil {
		return fmt.Errorf("use the data key: %w", err)
	}
	return withFile(l.path(name), func(in *os.File) error {
		if err := os.Remove(in.Name()); err != nil {
			return err
		}
		return createFile(in.Name(), func(out io.Writer) error { return apply(cipher, out, in) })
	})
}

func (l *Local) encrypt(name string) error {
	return l.transform(name, func(cipher tink.StreamingAEAD, out io.Writer, in io.Reader) error {
		encrypted, err := cipher.NewEncryptingWriter(out, []byte(name))
		if err != nil {
			return err
		}
		return errors.Join(copyFrom(in)(encrypted), encrypted.Close())
	})
}

func (l *Local) decrypt(name string) error {
	return l.transform(name, func(cipher tink.StreamingAEAD, out io.Writer, in io.Reader) error {
		plain, err := cipher.NewDecryptingReader(in, []byte(name))
		if err != nil {
			return err
		}
		return copyFrom(plain)(out)
	})
}

// openDataKey returns nil for an unencrypted backup.
func (e *envelope) openDataKey(keys tink.DeterministicAEAD) ([]byte, error) {
	switch {
	case e.DataKey == nil && keys == nil:
		return nil, nil
	case e.DataKey == nil:
		return nil, errors.New("the backup is not encrypted, so the keyset cannot authenticate it; if you expect that, leave out --backup-keyset")
	case keys == nil:
		return nil, errors.New("the backup is encrypted; give --backup-keyset")
	}
	key, err := keys.DecryptDeterministically(e.DataKey, e.Manifest)
	if err != nil {
		return nil, fmt.Errorf("--backup-keyset does not have this backup's key, or its manifest was altered: %w", err)
	}
	return key, nil
}
