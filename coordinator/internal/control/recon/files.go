package recon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Fetch downloads a day's files into the inbox and returns their names. The empty day means every day that the source lists.
func Fetch(ctx context.Context, b *dayend.Book, m *channelfile.Mapping, day string) ([]string, error) {
	var lookups error
	names, err := m.Fetch(ctx, day, b.Inbox(m), b.Now(), func(name string) string {
		stored, err := b.Copy(ctx, m, name)
		lookups = errors.Join(lookups, err)
		return stored
	})
	return names, errors.Join(err, lookups)
}

// Load loads files and returns the last one that succeeded. A refused file does not stop the others.
// In the inbox it is set aside, so that the channel's next file of that name is fetched. In the shared inbox, a file with
// a foreign signature stays, because it may belong to another channel.
func Load(ctx context.Context, b *dayend.Book, m *channelfile.Mapping, paths []string, loaded func(*dayend.File) error) (last *dayend.File, failed error) {
	for _, path := range paths {
		f, err := b.Load(ctx, m, path)
		dir := filepath.Dir(path)
		if _, refused := errors.AsType[*dayend.RefusedError](err); refused && (dir == b.Inbox(m) || dir == b.SharedInbox() && !errors.Is(err, channelfile.ErrSignature)) {
			aside, moveErr := b.SetAside(path)
			err = errors.Join(fmt.Errorf("%w; it was set aside as %s", err, aside), moveErr)
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		last = f
		if err := loaded(f); err != nil {
			return last, errors.Join(failed, err)
		}
	}
	return last, failed
}
