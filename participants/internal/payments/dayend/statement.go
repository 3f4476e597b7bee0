package dayend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
)

const downloadTimeout = 10 * time.Minute

// statement puts the files of a day's statement into dir. They come from the mapping's source if the channel offers no download.
func (s *Closer) statement(ctx context.Context, name string, day time.Time, dir string, early, used bool) (paths []string, _ error) {
	file, err := s.download(ctx, name, day)
	if errors.Is(err, errors.ErrUnsupported) {
		return s.fromSource(ctx, name, day, dir, early, used)
	} else if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, filepath.Base(file.Name))
	return []string{path}, os.WriteFile(path, file.Data, 0o600)
}

// download repeats a request whose response was lost.
func (s *Closer) download(ctx context.Context, name string, day time.Time) (file channel.File, err error) {
	for range 3 {
		limited, cancel := context.WithTimeout(ctx, downloadTimeout)
		file, err = s.Channels[name].Statement(limited, day.Format(time.DateOnly))
		cancel()
		if err == nil || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, channel.ErrEmptyDay) || errors.Is(err, channel.ErrStatementNotReady) {
			break
		}
	}
	return file, err
}

// fromSource requires a file only if the channel was used. Otherwise no payout depends on it, and a source cannot say that a day was empty.
func (s *Closer) fromSource(ctx context.Context, name string, day time.Time, dir string, early, used bool) (paths []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	mapping, now := s.Mappings[name], s.Store.Now()
	if early { // Fetch skips the file of a day that has not ended.
		_, endMS := gateway.Around(day)
		now = time.UnixMilli(endMS)
	}
	var names []string
	if mapping.Source.URL != "" {
		if names, err = mapping.Fetch(ctx, day.Format("20060102"), dir, now, func(string) string { return "" }); err != nil {
			return nil, err
		}
	}
	switch parts := max(1, mapping.Parts); {
	case len(names) == 0 && !used:
		return nil, channel.ErrEmptyDay
	case mapping.Source.URL == "":
		return nil, errors.New("the account has no statement_url, and its mapping has no source; set either one")
	case len(names) < parts:
		return nil, fmt.Errorf("the mapping's source has %d of the day's %d files: %w", len(names), parts, channel.ErrStatementNotReady)
	}
	for _, file := range names {
		paths = append(paths, filepath.Join(dir, file))
	}
	return paths, nil
}
