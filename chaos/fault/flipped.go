package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/check"
)

// This file turns a bit round in a member's database. The storage engine has no checksums there but of two pages: who starts on it may
// serve it, and only the hash over what it keeps tells.

// markKey is one that nobody else uses.
const markKey = "chaos-mark"

// mark writes a value that can be found in the database, and waits until it is there.
func (a *replaced) mark(ctx context.Context, rnd *rand.Rand) error {
	a.marked = fmt.Sprintf("chaos-%016x%016x", rnd.Uint64(), rnd.Uint64())
	if err := at(ctx, a.r, func(ctx context.Context, cli *clientv3.Client) error {
		_, err := cli.Put(ctx, markKey, a.marked)
		return err
	}); err != nil {
		return err
	}
	_, err := until(ctx, a.e.wait(10*time.Second), func() (Evidence, bool, error) {
		_, raw, err := a.book()
		return Evidence{What: a.n.Name + " has not written it to its database"}, bytes.Contains(raw, []byte(a.marked)), err
	})
	return err
}

// book reads the member's database.
func (a *replaced) book() (path string, raw []byte, err error) {
	files, err := filepath.Glob(filepath.Join(a.n.Data(), "*", "member", "snap", "db"))
	if err != nil || len(files) == 0 {
		return "", nil, fmt.Errorf("%s has no database: %w", a.n.Name, err)
	}
	raw, err = os.ReadFile(files[0])
	return files[0], raw, err
}

// flipBook turns one bit of the value round, wherever it stands, and starts the member: it must end, or its hash must be another one than
// the others'.
func (a *replaced) flipBook(ctx context.Context, rnd *rand.Rand) error {
	path, raw, err := a.book()
	if err != nil {
		return err
	}
	at, bit, n := rnd.IntN(len(a.marked)), byte(1)<<rnd.IntN(8), 0
	for from := 0; ; n++ {
		i := bytes.Index(raw[from:], []byte(a.marked))
		if i < 0 {
			break
		}
		raw[from+i+at] ^= bit
		from += i + len(a.marked)
	}
	if n == 0 {
		return errors.New("the value is not in the database any more")
	}
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		return err
	}
	_ = a.n.Start(ctx) // that its port was open says nothing: it listens before it reads what it has
	ev, err := until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		if !a.n.Alive() {
			return Evidence{What: "it exited at startup" + a.words()}, true, nil
		}
		all, err := check.ReadMembers(ctx, "", addresses(a.r.Etcd))
		if err != nil {
			return Evidence{}, false, err
		}
		own, other := all[len(all)-1], all[0]
		return Evidence{What: fmt.Sprintf("it serves, and its hash at revision %d is %x, but another member's is %x", own.Revision, own.Hash, other.Hash)}, own.Leader != 0 && own.Compacted == other.Compacted && own.Hash != other.Hash, nil
	})
	a.n.Kill()
	if err != nil {
		return fmt.Errorf("a bit of %s in %s was flipped, with no visible effect: %w", markKey, a.n.Name, err)
	}
	a.flipped = fmt.Sprintf("a bit of a value in its database was flipped, and %s; ", ev.What)
	return nil
}
