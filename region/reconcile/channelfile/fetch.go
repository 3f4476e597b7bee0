package channelfile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// remote is a place that has files.
type remote interface {
	list(ctx context.Context) (map[string]stamp, error)
	open(ctx context.Context, name string) (io.ReadCloser, error)
	close() error
}

// stamp is what a source says of a file without giving it.
type stamp struct {
	size int64     // -1 where it does not say it
	mod  time.Time // zero where it does not say it
}

// is says whether the file at path looks like the source's.
func (s stamp) is(path string) bool {
	st, err := os.Stat(path)
	return err == nil && (s.size < 0 || s.size == st.Size()) && (s.mod.IsZero() || s.mod.Equal(st.ModTime()))
}

// here says whether one of the files at paths is the source's. Where the source does not say when its own was changed, it is read: one that takes
// another's place may be as long.
func (s stamp) here(ctx context.Context, from remote, name string, paths ...string) (bool, error) {
	paths = slices.DeleteFunc(paths, func(path string) bool { return !s.is(path) })
	if len(paths) == 0 || !s.mod.IsZero() {
		return len(paths) > 0, nil
	}
	r, err := from.open(ctx, name)
	if err != nil {
		return false, err
	}
	theirs, err := sumOf(r)
	if err != nil {
		return false, err
	}
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return false, err
		}
		if ours, err := sumOf(f); err != nil || ours == theirs {
			return err == nil, err
		}
	}
	return false, nil
}

// sumOf reads r to its end and closes it.
func sumOf(r io.ReadCloser) (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	_, err = io.Copy(h, r)
	return [sha256.Size]byte(h.Sum(nil)), errors.Join(err, r.Close())
}

// Fetch brings the day's files (yyyymmdd; "" for every day there is) and their signatures into the directory inbox, and
// names those that are new there. A file appears under its name when it is complete. Those of days that have not ended now are left: a
// channel may write one all day long. What is there or was loaded (loaded gives that copy's path, "" where there is none) is left too,
// unless the source has another file in its place. It ends after an hour, whether or not the source answers; the
// error is a context.DeadlineExceeded then.
func (m *Mapping) Fetch(ctx context.Context, day, inbox string, now time.Time, loaded func(name string) string) (fetched []string, err error) {
	most := cmp.Or(m.Source.within, fetchMost)
	ctx, cancel := context.WithTimeoutCause(ctx, most, fmt.Errorf("source: it took longer than %s: %w", most, context.DeadlineExceeded))
	defer cancel()
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", context.Cause(ctx), err) // what a closed connection says is not why
		}
	}()
	from, err := m.remote(ctx, day)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	from = bounded{from, m.maxFileBytes()}
	have, err := from.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("source: %w", err)
	}
	if err := os.MkdirAll(inbox, 0o700); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if !m.isOf(name, day, now) {
			continue
		}
		if err := checkSize(have[name].size, m.maxFileBytes()); err != nil {
			return fetched, fmt.Errorf("source: %s: %w", name, err)
		}
		to := filepath.Join(inbox, name)
		if here, err := have[name].here(ctx, from, name, to, loaded(name), to+RejectedSuffix); err != nil {
			return fetched, fmt.Errorf("source: %s: %w", name, err)
		} else if here {
			continue
		}
		parts := []string{name}
		if m.Signature.Type != "none" {
			parts = []string{name + SignatureSuffix, name} // the file last: where it is, its signature is
		}
		for _, part := range parts {
			if err := bring(ctx, from, part, filepath.Join(inbox, part), have[part].mod); err != nil {
				return fetched, fmt.Errorf("source: %s: %w", part, err)
			}
		}
		fetched = append(fetched, name)
	}
	return fetched, nil
}

const fetchMost = time.Hour

// bounded limits the size of what a source delivers.
type bounded struct {
	remote
	limit int64
}

type readCloser struct {
	io.Reader
	io.Closer
}

func (b bounded) open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := b.remote.open(ctx, name)
	if err != nil {
		return nil, err
	}
	if strings.HasSuffix(name, SignatureSuffix) {
		b.limit = maxSignatureBytes
	}
	return readCloser{atMost(r, b.limit), r}, nil
}

// RejectedSuffix is behind the names of files of an inbox that a person has rejected: the same one is not brought again.
const RejectedSuffix = ".rejected"

// isOf says whether a file is one of a day that has ended.
func (m *Mapping) isOf(name, day string, now time.Time) bool {
	of, _, err := m.DayOf(name)
	if err != nil && !errors.As(err, new(*MorePartsError)) || day != "" && of != day {
		return false
	}
	cut, err := m.CutOf(of)
	return err == nil && !now.Before(cut)
}

// bring copies one file, complete or not at all, with the time at which it was changed at the source, if that is known.
func bring(ctx context.Context, from remote, name, to string, mod time.Time) error {
	r, err := from.open(ctx, name)
	if err != nil {
		return err
	}
	defer r.Close()
	tmp, err := os.CreateTemp(filepath.Dir(to), ".fetch-*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	_, err = io.Copy(tmp, r)
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err == nil && !mod.IsZero() {
		err = os.Chtimes(tmp.Name(), mod, mod)
	}
	if err != nil {
		return err
	}
	return os.Rename(tmp.Name(), to)
}

// remote opens the mapping's source.
func (m *Mapping) remote(ctx context.Context, day string) (remote, error) {
	at := m.Source.URL
	switch {
	case at == "":
		return nil, errors.New("source.url: it is empty; use a directory, https:// or sftp://")
	case strings.HasPrefix(at, "https://"), strings.HasPrefix(at, "http://"):
		return m.overHTTP(day)
	case strings.HasPrefix(at, "sftp://"):
		return m.overSFTP(ctx)
	case strings.Contains(at, "://"):
		return nil, fmt.Errorf("source.url: %q: use a directory, https:// or sftp://", at)
	}
	return directory(at), nil
}

type directory string

func (d directory) list(context.Context) (map[string]stamp, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	out := map[string]stamp{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			out[e.Name()] = stamp{info.Size(), info.ModTime()}
		}
	}
	return out, nil
}

func (d directory) open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

func (directory) close() error { return nil }

// web is an HTTP source: it lists nothing, so that the files of a day are asked for by their names.
type web struct {
	client *http.Client
	token  string
	urls   map[string]string // by file name
	beyond string            // the name of a part that there should not be
}

func (m *Mapping) overHTTP(day string) (remote, error) {
	if day == "" {
		return nil, errors.New("day: an HTTP source cannot list its files; give --day, or --first for a watch")
	}
	w := &web{client: &http.Client{}, urls: map[string]string{}}
	if m.Source.TokenFile != "" {
		raw, err := os.ReadFile(m.Source.TokenFile)
		if err != nil {
			return nil, fmt.Errorf("source.token_file: %w", err)
		}
		w.token = strings.TrimSpace(string(raw))
	}
	parts := m.Parts
	if strings.Contains(m.Source.URL, "{part}") {
		parts++ // a day that has one more is not compared without it
	}
	for part := 1; part <= parts; part++ {
		at := strings.NewReplacer("{day}", day, "{part}", strconv.Itoa(part)).Replace(m.Source.URL)
		u, err := url.Parse(at)
		if err != nil {
			return nil, fmt.Errorf("source.url: %w", err)
		}
		name := path.Base(u.Path)
		w.urls[name] = at
		if part > m.Parts {
			w.beyond = name
		}
	}
	return w, nil
}

func (w *web) get(ctx context.Context, method, at string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, at, nil)
	if err != nil {
		return nil, err
	}
	if w.token != "" {
		req.Header.Set("Authorization", "Bearer "+w.token)
	}
	if method == http.MethodGet {
		req.Header.Set("Accept-Encoding", "gzip") // open decompresses, so that it can limit the expansion
	}
	return w.client.Do(req)
}

func (w *web) list(ctx context.Context) (map[string]stamp, error) {
	out := map[string]stamp{}
	for name, at := range w.urls {
		resp, err := w.get(ctx, http.MethodHead, at)
		if err != nil {
			return nil, err
		}
		resp.Body.Close()
		switch {
		case resp.StatusCode == http.StatusOK:
			mod, _ := http.ParseTime(resp.Header.Get("Last-Modified")) // zero where it is not said
			out[name] = stamp{resp.ContentLength, mod}
		case resp.StatusCode == http.StatusNotFound: // it is not there yet
		case name == w.beyond && resp.StatusCode/100 == 4 && resp.StatusCode != http.StatusTooManyRequests: // nor will be: some refuse a name that they do not know
		default:
			return nil, fmt.Errorf("%s: %s", at, resp.Status)
		}
	}
	return out, nil
}

func (w *web) open(ctx context.Context, name string) (io.ReadCloser, error) {
	at, ok := w.urls[name]
	if !ok {
		file, query, asks := strings.Cut(w.urls[strings.TrimSuffix(name, SignatureSuffix)], "?")
		if at = file + SignatureSuffix; asks {
			at += "?" + query
		}
	}
	resp, err := w.get(ctx, http.MethodGet, at)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("%s: %s", at, resp.Status)
	}
	if !strings.EqualFold(resp.Header.Get("Content-Encoding"), "gzip") {
		return resp.Body, nil
	}
	body, err := gunzip(resp.Body, math.MaxInt64) // bounded limits the size
	if err != nil {
		return nil, errors.Join(err, resp.Body.Close())
	}
	return readCloser{body, resp.Body}, nil
}

func (w *web) close() error { w.client.CloseIdleConnections(); return nil }

// box is a directory behind SFTP.
type box struct {
	*sftp.Client
	ssh *ssh.Client
	dir string
}

func (m *Mapping) overSFTP(ctx context.Context) (remote, error) {
	u, err := url.Parse(m.Source.URL)
	if err != nil || u.Host == "" || u.User == nil {
		return nil, fmt.Errorf("source.url: %q: use the form sftp://user@host:port/directory", m.Source.URL)
	}
	if m.Source.KnownHosts == "" {
		return nil, errors.New("source.known_hosts: it is empty; name a file with the host's key, which is always verified")
	}
	check, err := knownhosts.New(m.Source.KnownHosts)
	if err != nil {
		return nil, fmt.Errorf("source.known_hosts: %w", err)
	}
	raw, err := os.ReadFile(m.Source.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("source.key_file: %w", err)
	}
	key, err := ssh.ParsePrivateKey(raw)
	if err != nil {
		return nil, fmt.Errorf("source.key_file: %w", err)
	}
	host := u.Host
	if u.Port() == "" {
		host += ":22"
	}
	conn, err := sshDialKnown(ctx, host, &ssh.ClientConfig{User: u.User.Username(), Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: check, Timeout: 30 * time.Second})
	if err != nil {
		return nil, fmt.Errorf("source.url: %s: %w", host, err)
	}
	c, err := sftp.NewClient(conn)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("source.url: %s: %w", host, err), conn.Close())
	}
	return &box{Client: c, ssh: conn, dir: u.Path}, nil
}

func (b *box) list(ctx context.Context) (map[string]stamp, error) {
	infos, err := b.ReadDirContext(ctx, b.dir)
	if err != nil {
		return nil, err
	}
	out := map[string]stamp{}
	for _, i := range infos {
		if i.Mode().IsRegular() {
			out[i.Name()] = stamp{i.Size(), i.ModTime()}
		}
	}
	return out, nil
}

func (b *box) open(_ context.Context, name string) (io.ReadCloser, error) {
	return b.Client.Open(path.Join(b.dir, name))
}

func (b *box) close() error {
	_ = b.Client.Close() // it says that the connection is gone, which ssh's own Close tells
	return b.ssh.Close()
}
