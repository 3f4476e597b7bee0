package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// Participants returns the sorted names of the participants whose data is in the file.
func (f *File) Participants() []string {
	if f.Participant == "" {
		return nil
	}
	names := slices.AppendSeq([]string{f.Participant}, maps.Keys(f.Shared))
	slices.Sort(names)
	return names
}

// Extract writes one participant's verified, decrypted dump to a new file. It reads no other dump.
// The file appears only when it is complete. The result lists only that dump.
func Extract(ctx context.Context, store Store, participant, path string) (_ *Manifest, err error) {
	l, err := fetch(ctx, store, func(m *Manifest) ([]File, error) {
		dump, err := m.dumpOf(participant)
		if err != nil {
			return nil, err
		}
		return []File{dump}, requireNewFile(path, dump.Engine)
	})
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was written", err)
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := withFile(l.path(l.Files[0].Name), func(in *os.File) error { return createFile(path, copyFrom(in)) }); err != nil {
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return &l.Manifest, nil
}

func (m *Manifest) dumpOf(participant string) (File, error) {
	var known []string
	for _, f := range m.Files {
		if slices.Contains(f.Participants(), participant) {
			return f, nil
		}
		known = append(known, f.Participants()...)
	}
	slices.Sort(known)
	return File{}, fmt.Errorf("the backup has no participant %q; it has %s", participant, cmp.Or(strings.Join(known, ", "), "none"))
}

// requireNewFile also refuses an earlier database's log, which SQLite would apply to the new file.
func requireNewFile(path, engine string) error {
	paths := []string{path}
	if engine == sqlite {
		paths = append(paths, path+"-wal", path+"-journal")
	}
	for _, path := range paths {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, fmt.Errorf("%s exists; move it away first, or choose another file", path))
		}
	}
	return nil
}

// LoadCommand returns the shell command that loads an extracted dump into an empty database. It is "" if the file is the database itself.
func (f *File) LoadCommand(path string) string {
	switch f.Engine {
	case postgres:
		return "pg_restore " + strings.Join(restoreOptions, " ") + " --single-transaction --dbname URL " + text.Quote(path)
	case mysql:
		return "mysql --host HOST --user USER --password < " + text.Quote(path)
	}
	return ""
}
