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
	var dirs []string
	for _, commit := range c.Commits {
		base, err := buildBaseline(ctx, commit)
		if err != nil {
			return err
		}
		dirs = append(dirs, base.bin())
	}
	_, err := fmt.Println(strings.Join(dirs, string(filepath.ListSeparator)))
	return err
}

// baseline is a directory that holds the source, programs and Go API of one commit.
type baseline string

func (b baseline) source() string { return filepath.Join(string(b), "src") }
func (b baseline) bin() string    { return filepath.Join(string(b), "bin") }
func (b baseline) api() string    { return filepath.Join(string(b), "api") }

// has reports whether the commit has a file or directory.
func (b baseline) has(path string) (bool, error) {
	_, err := os.Stat(filepath.Join(b.source(), path))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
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

func buildBaseline(ctx context.Context, commit string) (baseline, error) {
	hash, err := resolveCommit(ctx, ".", commit)
	if err != nil {
		return "", err
	}
	dir, err := cached("release-"+hash, func(dir string) error {
		log.Printf("building release %.7s (first use only)", hash)
		base, archive := baseline(dir), filepath.Join(dir, "src.tar")
		if _, err := output(ctx, ".", "git", "archive", "--prefix=src/", "--output", archive, hash); err != nil {
			return err
		}
		if _, err := output(ctx, dir, "tar", "-xf", archive); err != nil {
			return err
		}
		if err := os.Remove(archive); err != nil {
			return err
		}
		build := append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", base.bin() + "/"}, programs...)
		hasExample, err := base.has(replicatedExample)
		if err != nil {
			return err
		}
		if hasExample {
			build = append(build, replicatedExample)
		}
		if _, err := output(ctx, base.source(), "go", build...); err != nil {
			return err
		}
		return writeAPI(ctx, base.source(), base.api())
	})
	return baseline(dir), err
}
