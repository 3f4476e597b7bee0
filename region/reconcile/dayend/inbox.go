package dayend

import (
	"bytes"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file knows what lies in the inboxes: where files are fetched to, and where a person may put one.

// Inbox is where a mapping's files are fetched to. Each channel and kind has its own: two accounts' files may have the same names.
func (b *Book) Inbox(m *channelfile.Mapping) string {
	return filepath.Join(b.SharedInbox(), m.Channel+"-"+string(m.Kind))
}

// SharedInbox is where all files were fetched to once, and where a person may put one. Fetch leaves it alone.
func (b *Book) SharedInbox() string { return filepath.Join(b.Dir, "inbox") }

const refusedSuffix = ".refused"

// SetAside gives a refused file of the inbox, and its signature, names under which they are not found again, so that Fetch
// brings what the channel puts in its place. It gives the file's new path.
func (b *Book) SetAside(path string) (string, error) {
	to := path + refusedSuffix
	err := os.Rename(path, to)
	if serr := os.Rename(path+channelfile.SignatureSuffix, path+channelfile.SignatureSuffix+refusedSuffix); !errors.Is(serr, fs.ErrNotExist) {
		err = errors.Join(err, serr)
	}
	return to, err
}

// IsAside says that a file of the inbox was set aside, because it was refused or rejected.
func IsAside(path string) bool {
	return strings.HasSuffix(path, refusedSuffix) || strings.HasSuffix(path, channelfile.RejectedSuffix)
}

// cameRight removes the refused file in whose place the one at path came: it has the same name, and was fetched after that was set aside. One
// with another name may be newer, and have what this one lacks. The times do not tell: they may be those of the channel's own copying.
func (b *Book) cameRight(m *channelfile.Mapping, path string) {
	if filepath.Dir(path) != b.Inbox(m) { // a person has it from elsewhere, from whenever
		return
	}
	for _, name := range []string{path, path + channelfile.SignatureSuffix} {
		_ = os.Remove(name + refusedSuffix) // one that cannot be removed holds reversals until a person rejects it
	}
}

// refusedAfter finds a refused file of a day after last that has ended, "" where there is none. Of a day that has not, nothing is waited for
// either. One of last itself is a correction that was refused; in the shared inbox it is another channel's.
func (b *Book) refusedAfter(m *channelfile.Mapping, last string) (string, error) {
	own, err := filepath.Glob(filepath.Join(b.Inbox(m), "*"+refusedSuffix))
	shared, serr := filepath.Glob(filepath.Join(b.SharedInbox(), "*"+refusedSuffix))
	if err = errors.Join(err, serr); err != nil {
		return "", err
	}
	for i, path := range append(own, shared...) {
		day, _, err := m.DayOf(strings.TrimSuffix(filepath.Base(path), refusedSuffix))
		if err != nil || day < last || day == last && i >= len(own) {
			continue
		}
		if cut, err := m.CutOf(day); err != nil || !b.Now().Before(cut) {
			return path, err
		}
	}
	return "", nil
}

// Reject passes over a file of the inboxes that is not what its name says: another one of its name holds, or none. The same is passed
// over from then on, however often it comes; what the channel puts in its place is taken as ever. It may be one that was refused, by the name under
// which that was set aside.
func (b *Book) Reject(ctx context.Context, m *channelfile.Mapping, path, who, reason string) error {
	if err := whoAndWhy(who, reason); err != nil {
		return err
	}
	if name, ok := strings.CutSuffix(path, refusedSuffix); ok && filepath.Dir(path) == b.Inbox(m) && exists(path) {
		return b.rejectRefused(ctx, path, name, who, reason)
	}
	waiting, err := b.Waiting(ctx, m)
	if err != nil {
		return err
	}
	if !slices.Contains(waiting, path) {
		return &Conflict{"file", path + " is not waiting in an inbox; to remove a loaded file, use lockstep recon unload"}
	}
	if b.mayBeAnothers(m, path) {
		return &Conflict{"file", fmt.Sprintf("%s is not signed by %s, and may be another channel's: put it into that one's inbox (%s), or remove it", path, m.Channel, filepath.Join(b.SharedInbox(), "CHANNEL-KIND"))}
	}
	f, err := fileOf(m, path)
	if err != nil {
		return err
	}
	if err := sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		return errors.Join(b.reject(ctx, tx, f.ofItsDay()), b.audit(ctx, tx, who, "reject", fmt.Sprintf("%s, digest %s: %s", path, f.content, reason)))
	}); err != nil {
		return err
	}
	if was, err := fileOf(m, path+refusedSuffix); err == nil && was.content == f.content {
		b.cameRight(m, path) // it is the refused one, fetched once more
	}
	return passedOver(path)
}

// passedOver sets a rejected file aside. It may be there already, as another link to the same file: a rename would leave both then.
func passedOver(path string) error {
	to := path + channelfile.RejectedSuffix
	if is, err := os.Stat(path); err == nil {
		if have, err := os.Stat(to); err == nil && os.SameFile(is, have) {
			return os.Remove(path)
		}
	}
	return os.Rename(path, to)
}

// rejectRefused has a refused file hold nothing any more, and not be fetched again. Its content is not noted: sent once more it may be right, such as
// with a signature that fits.
func (b *Book) rejectRefused(ctx context.Context, path, name, who, reason string) error {
	if err := sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		return b.audit(ctx, tx, who, "reject", path+": "+reason)
	}); err != nil {
		return err
	}
	_ = os.Remove(name + channelfile.SignatureSuffix + refusedSuffix)
	return os.Rename(path, name+channelfile.RejectedSuffix)
}

// reject notes a file by ofItsDay, or by ofItsName where the same is news under another name.
func (b *Book) reject(ctx context.Context, tx *sql.Tx, digest string) error {
	_, err := b.inserted(ctx, tx, "INTO recon_rejected (digest, rejected_ms) VALUES (?, ?)", digest, b.Now().UnixMilli())
	return err
}

// rejected says whether a file was, and puts it aside then.
func (b *Book) rejected(ctx context.Context, m *channelfile.Mapping, path string) (bool, error) {
	var n int
	if err := b.DB.QueryRowContext(ctx, "SELECT count(*) FROM recon_rejected").Scan(&n); err != nil || n == 0 {
		return false, err
	}
	f, err := fileOf(m, path)
	if err != nil {
		return false, err
	}
	if is, err := b.isRejected(ctx, f); err != nil || !is {
		return err == nil && b.rejectedAnew(ctx, m, path, *f), err
	}
	return true, passedOver(path)
}

func (b *Book) isRejected(ctx context.Context, f *File) (bool, error) {
	var n int
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT count(*) FROM recon_rejected WHERE digest IN (?, ?)"), f.ofItsDay(), f.ofItsName()).Scan(&n)
	return n > 0, err
}

// fileOf is what a file's name and content say.
func fileOf(m *channelfile.Mapping, path string) (*File, error) {
	f := &File{Channel: m.Channel, Kind: m.Kind, Name: filepath.Base(path)}
	f.Day, f.Part, _ = m.DayOf(f.Name) // also of a part too many
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, in)
	f.content = hex.EncodeToString(sum.Sum(nil))
	return f, err
}

// Waiting are the files in the inboxes that the mapping names and that are not loaded, by name; also those in whose place another one is
// loaded. One of the shared inbox that another mapping has loaded under its name is that one's. Of two of one name that of the mapping's own
// inbox is the first.
func (b *Book) Waiting(ctx context.Context, m *channelfile.Mapping) ([]string, error) {
	list, err := b.files(ctx, "channel = ? AND kind = ?", m.Channel, string(m.Kind))
	if err != nil {
		return nil, err
	}
	copies := map[string]string{} // by name. Asked for one by one they would take their time, and each reversal waits for this
	for _, f := range list {
		copies[f.Name] = b.filePath(f.Digest)
	}
	var out []string
	for _, inbox := range []string{b.Inbox(m), b.SharedInbox()} {
		paths, err := filepath.Glob(filepath.Join(inbox, "*"))
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			name := filepath.Base(path)
			if _, _, err := m.DayOf(name); err != nil && !errors.As(err, new(*channelfile.MorePartsError)) || IsAside(name) {
				continue
			}
			done, err := isLoaded(path, copies[name])
			if err == nil && !done && inbox == b.SharedInbox() {
				done, err = b.isAnothers(ctx, m, path)
			}
			if err == nil && !done {
				done, err = b.rejected(ctx, m, path)
			}
			if err != nil {
				return nil, err
			}
			if !done {
				out = append(out, path)
			}
		}
	}
	slices.SortStableFunc(out, func(x, y string) int { return strings.Compare(filepath.Base(x), filepath.Base(y)) })
	return out, nil
}

// Copy is where the file of a name is kept that was loaded; "" where none was.
func (b *Book) Copy(ctx context.Context, m *channelfile.Mapping, name string) (string, error) {
	var digest string
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT digest FROM recon_file WHERE channel = ? AND kind = ? AND name = ? LIMIT 1"), m.Channel, string(m.Kind), name).Scan(&digest)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return b.filePath(digest), err
}

// isLoaded says whether this very file was loaded, whose copy is that of its name. Where the copies were lost, its name says it.
func isLoaded(path, has string) (bool, error) {
	if has == "" {
		return false, nil
	}
	same, err := sameContent(path, has)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return same, err
}

// isAnothers says whether this very file was loaded under its name by a mapping of another channel or kind.
func (b *Book) isAnothers(ctx context.Context, m *channelfile.Mapping, path string) (bool, error) {
	list, err := b.files(ctx, "name = ? AND NOT (channel = ? AND kind = ?)", filepath.Base(path), m.Channel, string(m.Kind))
	if err != nil || len(list) == 0 {
		return false, err
	}
	f, err := fileOf(m, path)
	return slices.ContainsFunc(list, func(x File) bool {
		x.content = f.content
		return x.Digest == x.content || x.Digest == x.ofItsDay()
	}), err
}

// mayBeAnothers says whether a file of the shared inbox has not this mapping's signature: then another mapping's may fit.
func (b *Book) mayBeAnothers(m *channelfile.Mapping, path string) bool {
	if filepath.Dir(path) != b.SharedInbox() {
		return false
	}
	_, err := m.Verify(path)
	return errors.Is(err, channelfile.ErrSignature)
}

// sameContent reads both files where nothing else tells, and gives the other the one's time then, so that it need not the next time.
func sameContent(one, other string) (bool, error) {
	var files [2]*os.File
	var infos [2]os.FileInfo
	for i, path := range []string{one, other} {
		f, err := os.Open(path)
		if err != nil {
			return false, err
		}
		defer f.Close()
		if infos[i], err = f.Stat(); err != nil {
			return false, err
		}
		files[i] = f
	}
	if os.SameFile(infos[0], infos[1]) || infos[0].Size() != infos[1].Size() {
		return os.SameFile(infos[0], infos[1]), nil
	}
	if infos[0].ModTime().Equal(infos[1].ModTime()) {
		return true, nil
	}
	var parts [2][1 << 16]byte
	for {
		n, err := io.ReadFull(files[0], parts[0][:])
		k, kerr := io.ReadFull(files[1], parts[1][:])
		if !bytes.Equal(parts[0][:n], parts[1][:k]) {
			return false, nil
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return true, os.Chtimes(other, infos[0].ModTime(), infos[0].ModTime())
		}
		if err = errors.Join(err, kerr); err != nil {
			return false, err
		}
	}
}

// strays refuses a day of which a file lies in an inbox that is not what was loaded: the channel has replaced it, or sent one more part
// than the mapping knows of. Its orders would be taken for long. One that may be another channel's keeps no day from being compared, as all of its own
// files are loaded then; but nothing is reversed while it is there (HeldOf).
func (b *Book) strays(ctx context.Context, m *channelfile.Mapping, at of) error {
	waiting, err := b.Waiting(ctx, m)
	if err != nil {
		return err
	}
	for _, path := range waiting {
		day, _, err := m.DayOf(filepath.Base(path))
		if day != at.day || b.mayBeAnothers(m, path) {
			continue
		}
		if err != nil {
			return &NotReadyError{Field: "file", Text: err.Error(), Stuck: true}
		}
		return &NotReadyError{Field: "file", Text: path + " differs from the loaded file of that name; ask the channel which is correct. If it is this one, remove the other " +
			"(lockstep recon unload); otherwise reject this one (lockstep recon reject)", Stuck: true}
	}
	return nil
}
