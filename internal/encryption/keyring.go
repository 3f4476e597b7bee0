package encryption

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const reloadEvery = time.Second

// active is the process's keyring, or nil.
var active atomic.Pointer[Keyring]

// Keyring follows the changes of a keyset file. A nil Keyring has no keys.
type Keyring struct {
	path     string
	readOnly bool
	log      *slog.Logger

	mu      sync.Mutex
	checked time.Time
	keys    *loaded // the last usable version of the file
	err     error   // of the last attempt to load it
}

// Use makes the process encrypt and decrypt with a keyset file, or only decrypt if readOnly is set.
// Once it has succeeded, later faults in the file are logged and leave the loaded keys in use.
func Use(path string, readOnly bool, log *slog.Logger) error {
	ring, err := Open(path, readOnly, log)
	if err != nil {
		return err
	}
	active.Store(ring)
	return nil
}

// Open returns a Keyring of the caller's own, and leaves the process's unchanged.
func Open(path string, readOnly bool, log *slog.Logger) (*Keyring, error) {
	ring := &Keyring{path: path, readOnly: readOnly, log: log}
	if _, err := ring.current(); err != nil {
		return nil, err
	}
	return ring, nil
}

// UseOnDemand is Use for commands that may not need a key. Encrypt and Decrypt report an unreadable file.
func UseOnDemand(path string, log *slog.Logger) { active.Store(&Keyring{path: path, log: log}) }

func (r *Keyring) current() (*loaded, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.checked) >= reloadEvery {
		r.reload()
		r.checked = time.Now()
	}
	if r.keys == nil {
		return nil, r.err
	}
	return r.keys, nil
}

func (r *Keyring) reload() {
	next, err := load(r.path)
	if err == nil && r.keys != nil {
		if i := slices.IndexFunc(r.keys.ids, func(id uint32) bool { return !slices.Contains(next.ids, id) }); i >= 0 {
			err = fmt.Errorf("%s no longer has key %d; removing a key requires a restart", r.path, r.keys.ids[i])
		}
	}
	switch {
	case err == nil:
		if r.keys == nil || r.keys.primary != next.primary || !slices.Equal(r.keys.ids, next.ids) {
			r.log.Info("keyset loaded", "keys", next.ids, "primary", next.primary, "read_only", r.readOnly)
		}
		r.keys = next
	case r.keys != nil && (r.err == nil || r.err.Error() != err.Error()):
		r.log.Error("the keyset was not reloaded; the previous keys stay in use", "err", err)
	}
	r.err = err
}

// Refresh reloads the keyset file if that is due. Servers call it regularly, so that an idle one also logs a new key.
func Refresh() { active.Load().Refresh() }

// Refresh is the function Refresh for this keyring.
func (r *Keyring) Refresh() {
	if r != nil {
		_, _ = r.current() // reload logs its faults
	}
}
