package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
	"github.com/google/go-cmp/cmp"
)

// helpOf returns the help of a program whose only command, "tx show", has the flags and arguments of T.
func helpOf[T any]() helpFunc {
	return kongHelp(&struct {
		Tx struct {
			Show T `cmd:"" help:"Show a transaction."`
		} `cmd:""`
	}{})
}

func kongHelp(grammar any) helpFunc {
	return func(args ...string) (string, error) {
		var out strings.Builder
		printed := false
		parser, err := kong.New(grammar, kong.Name("app"), kong.Writers(&out, &out), kong.Exit(func(int) { printed = true }))
		if err != nil {
			return "", err
		}
		if _, err := parser.Parse(append(args, "--help")); !printed {
			return "", fmt.Errorf("%w: %w", errRejected, err)
		}
		return out.String(), nil
	}
}

func TestCommandChanges(t *testing.T) {
	type released struct {
		Gid    string `arg:""`
		Output string `short:"o" env:"APP_OUTPUT"`
		Wait   bool   `negatable:""`
	}
	for name, c := range map[string]struct {
		current helpFunc
		want    []string
	}{
		"unchanged": {helpOf[released](), nil},
		"added, aliased and hidden": {helpOf[struct {
			Gids   []string `arg:"" optional:""`
			Format string   `short:"o" aliases:"output" env:"APP_FORMAT,APP_OUTPUT"`
			Wait   bool     `negatable:"" hidden:""`
			DryRun bool
		}](), nil},
		"command removed": {kongHelp(&struct {
			Status struct{} `cmd:""`
		}{}), []string{"the command was removed"}},
		"flags and argument removed": {helpOf[struct{ Wait bool }](), []string{
			"--no-wait was removed", "--output was removed", "-o was removed", "$APP_OUTPUT is no longer listed", "it accepts fewer arguments"}},
		"types changed": {helpOf[struct {
			Gid    string `arg:""`
			Output bool   `short:"o" env:"APP_OUTPUT"`
			Wait   int    `hidden:""`
			NoWait bool
		}](), []string{"--output no longer takes a value", "--wait now needs a value", "-o no longer takes a value"}},
		"more is required": {helpOf[struct {
			Released released `embed:""`
			Branch   string   `arg:""`
			Reason   string   `required:""`
		}](), []string{"--reason is now required", "it requires more arguments"}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := commandChanges("app", helpOf[released](), c.current)
			if err != nil {
				t.Fatal(err)
			}
			var want []string
			for _, change := range c.want {
				want = append(want, "app tx show: "+change)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestUnreadableHelpIsAnError(t *testing.T) {
	for _, text := range []string{"", "Usage: app\n\nFlags:\n  -h, --help\n"} {
		help := func(...string) (string, error) { return text, nil }
		if _, err := commandChanges("app", help, help); err == nil {
			t.Errorf("the check passed on %q, which lists no commands", text)
		}
	}
}
