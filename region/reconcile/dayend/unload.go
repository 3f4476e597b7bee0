package dayend

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file takes back files that turned out to be not their day's, so that the right ones can take their place. What was compared stays.

// MayUnload gives the file that Unload would take back; a *Conflict says why it may not.
func (b *Book) MayUnload(ctx context.Context, m *channelfile.Mapping, day, name, who, reason string) (*File, error) {
	if err := whoAndWhy(who, reason); err != nil {
		return nil, err
	}
	at := of{m.Channel, m.Kind, day}
	run, err := b.run(ctx, at)
	if err == nil && run != nil {
		err = alreadyCompared(at)
	}
	if err != nil {
		return nil, err
	}
	files, err := b.Files(ctx, m.Channel, m.Kind, day)
	if err != nil {
		return nil, err
	}
	if name == "" && len(files) > 1 {
		return nil, &Conflict{"file", fmt.Sprintf("%d files of %s are loaded, such as %s: name the one that is wrong", len(files), at, files[0].Name)}
	}
	for i := range files {
		if name == "" || files[i].Name == name {
			return &files[i], nil
		}
	}
	return nil, &Conflict{"day", "no such file of " + at.String() + " is loaded"}
}

func alreadyCompared(at of) error {
	return &Conflict{"day", at.String() + " was compared with its files, so they cannot be removed; use lockstep recon amend"}
}

// Unload takes back a file of a day, by its name, which may be "" where the day has no other, and its bad lines. It is rejected then, and what
// the channel puts in its place is taken; unless it is to be loaded again, because the mapping was wrong and not the file.
func (b *Book) Unload(ctx context.Context, m *channelfile.Mapping, day, name, who, reason string, again bool) (*File, error) {
	f, err := b.MayUnload(ctx, m, day, name, who, reason)
	if err != nil {
		return nil, err
	}
	if err := b.identifyContent(m, f); err != nil {
		return nil, err
	}
	at := of{m.Channel, m.Kind, day}
	bad, err := b.findings(ctx, "channel = ? AND kind = ? AND day = ? AND class = ?", at.channel, string(at.kind), at.day, string(BadLine))
	if err != nil {
		return nil, err
	}
	if !again {
		if err := b.besideItsName(m, f); err != nil {
			return nil, err
		}
	}
	err = sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		// The files' rows are the lock that commit takes too: a run is either seen here, or finds that one of its files is gone.
		if _, err := tx.ExecContext(ctx, b.Dialect.Q("DELETE FROM recon_file WHERE digest = ?"), f.Digest); err != nil {
			return err
		}
		var runs int
		err := tx.QueryRowContext(ctx, b.Dialect.Q("SELECT count(*) FROM recon_run WHERE channel = ? AND kind = ? AND day = ?"), at.channel, string(at.kind), at.day).Scan(&runs)
		if err == nil && runs > 0 {
			err = alreadyCompared(at)
		}
		if err != nil {
			return err
		}
		if !again {
			if err := b.reject(ctx, tx, f.ofItsDay()); err != nil {
				return err
			}
		}
		return errors.Join(b.forget(ctx, tx, bad, f.Part), b.audit(ctx, tx, who, "unload", fmt.Sprintf("%s: %s, %d bad, digest %s: %s", at, f.Name, f.Bad, f.Digest, reason)))
	})
	if err != nil {
		return nil, err
	}
	_, err = b.Waiting(ctx, m) // which puts it aside
	return f, err
}

// besideItsName puts the copy of a file that is to be rejected where rejectedAnew looks: a newer download of it may have come since it was loaded,
// and would be taken for another one. Before it is rejected this says nothing.
func (b *Book) besideItsName(m *channelfile.Mapping, f *File) error {
	if !exists(b.filePath(f.Digest)) { // lost
		return nil
	}
	if err := os.MkdirAll(b.Inbox(m), 0o700); err != nil {
		return err
	}
	return instead(b.filePath(f.Digest), filepath.Join(b.Inbox(m), f.Name+channelfile.RejectedSuffix))
}

// identifyContent gives a loaded file the hash of its content, by which it can be rejected.
func (b *Book) identifyContent(m *channelfile.Mapping, f *File) error {
	kept, err := fileOf(m, b.filePath(f.Digest))
	if errors.Is(err, fs.ErrNotExist) { // lost
		f.content = f.Digest
		return nil
	}
	if err == nil {
		f.content = kept.content
	}
	return err
}

// forget removes the bad lines of a file. They are not ended but gone: one of the right file may stand in the same place, and would be taken
// for it.
func (b *Book) forget(ctx context.Context, tx *sql.Tx, bad []Finding, part int) error {
	for i := range bad {
		if bad[i].Part != part {
			continue
		}
		if _, err := tx.ExecContext(ctx, b.Dialect.Q("DELETE FROM recon_finding WHERE id = ?"), bad[i].ID); err != nil {
			return err
		}
	}
	return nil
}

// still refuses to write down a comparison whose files were taken back meanwhile.
func (b *Book) still(ctx context.Context, tx *sql.Tx, at of, digests []string) error {
	where, args := " WHERE channel = ? AND kind = ? AND day = ?", []any{at.channel, string(at.kind), at.day}
	if _, err := tx.ExecContext(ctx, b.Dialect.Q("UPDATE recon_file SET loaded_ms = loaded_ms"+where), args...); err != nil { // their lock
		return err
	}
	now, err := sqlrows.Column[string](ctx, tx, b.Dialect.Q("SELECT digest FROM recon_file"+where+" ORDER BY part"), args...)
	if err != nil || slices.Equal(now, digests) {
		return err
	}
	return &NotReadyError{Field: "file", Text: fmt.Sprintf("the files of %s were unloaded during the comparison; nothing was recorded", at)}
}
