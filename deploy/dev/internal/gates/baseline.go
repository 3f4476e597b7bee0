package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strings"
)

// programs are the packages of the commands that users run.
var programs = []string{"./coordinator/cmd/lockstep", "./participants/cmd/lockstep-participants", "./chaos/cmd/lockstep-chaos"}

// replicatedExample is built for the upgrade test, from the releases that have it.
const replicatedExample = "./participants/replicated/example"

type releasesCmd struct{ releaseArgs }

func (c *releasesCmd) Run(ctx context.Context) error {
	releases, err := openReleases(ctx, c.Commits)
	if err != nil {
		return err
	}
	var dirs []string
	for _, r := range releases {
		bin, err := r.bin(ctx)
		if err != nil {
			return err
		}
		dirs = append(dirs, bin)
	}
	_, err = fmt.Println(strings.Join(dirs, string(filepath.ListSeparator)))
	return err
}

// release is a released commit. Its source, its programs and its Go API are cached separately, and made on first use.
type release struct {
	hash   string
	source string // a directory
}

func openReleases(ctx context.Context, commits []string) ([]release, error) {
	var releases []release
	for _, commit := range commits {
		hash, err := resolveCommit(ctx, ".", commit)
		if err != nil {
			return nil, err
		}
		source, err := cached("source-"+hash, func(dir string) error { return extract(ctx, hash, dir) })
		if err != nil {
			return nil, fmt.Errorf("extract release %.7s: %w", hash, err)
		}
		releases = append(releases, release{hash, source})
	}
	return releases, nil
}

func extract(ctx context.Context, hash, dir string) error {
	archive := filepath.Join(dir, "source.tar")
	if _, err := output(ctx, ".", "git", "archive", "--output", archive, hash); err != nil {
		return err
	}
	if _, err := output(ctx, dir, "tar", "-xf", archive); err != nil {
		return err
	}
	return os.Remove(archive)
}

// has reports whether the release has a file or directory.
func (r release) has(path string) (bool, error) {
	_, err := os.Stat(filepath.Join(r.source, path))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// bin returns the directory of the release's programs. The upgrade tests read the hash from its path.
func (r release) bin(ctx context.Context) (string, error) {
	dir, err := cached("release-"+r.hash, func(dir string) error {
		log.Printf("building release %.7s (first use only)", r.hash)
		build := append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", filepath.Join(dir, "bin") + "/"}, programs...)
		hasExample, err := r.has(replicatedExample)
		if err != nil {
			return err
		}
		if hasExample {
			build = append(build, replicatedExample)
		}
		_, err = output(ctx, r.source, "go", build...)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("build release %.7s: %w", r.hash, err)
	}
	return filepath.Join(dir, "bin"), nil
}

// resolveCommit returns the full hash of a commit. It fetches the commit if the clone is too shallow to have it.
func resolveCommit(ctx context.Context, repo, commit string) (string, error) {
	hash, err := output(ctx, repo, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}")
	if err != nil {
		if _, err := output(ctx, repo, "git", "fetch", "--quiet", "--end-of-options", "origin", commit); err != nil {
			return "", fmt.Errorf("baseline commit %s is not in this clone and could not be fetched: %w\nnext: check the hash, or use a clone with full history", commit, err)
		}
		hash, err = output(ctx, repo, "git", "rev-parse", "--verify", "FETCH_HEAD^{commit}")
	}
	return strings.TrimSpace(hash), err
}
