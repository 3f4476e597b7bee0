// Command gates runs the lint and compatibility checks of `make lint` and `make compat`.
// Both compare the working tree with released commits. Run it from the repository root.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"github.com/alecthomas/kong"
)

type cli struct {
	Lint     lintCmd     `cmd:"" help:"Lint the source files added after the baseline."`
	Compat   compatCmd   `cmd:"" help:"Check the libraries, protobuf definitions, HTTP APIs, commands and flags against each release."`
	Changed  changedCmd  `cmd:"" help:"Print the packages whose tests the changes since a commit can affect."`
	Releases releasesCmd `cmd:"" help:"Build each release's programs and print their directories as a path list."`
}

type baselineFlag struct {
	Baseline string `required:"" placeholder:"COMMIT" help:"Released commit to compare with."`
}

type releaseArgs struct {
	Commits []string `arg:"" help:"Released commits."`
}

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	parsed := kong.Parse(&cli{}, kong.Name("gates"), kong.BindTo(ctx, (*context.Context)(nil)))
	parsed.FatalIfErrorf(parsed.Run())
}

// output runs a program in dir and returns its standard output, even if it fails. The error includes standard error.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// lines returns the non-empty lines of text.
func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}
