package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

func TestOnlyCommandsThatCannotBeSelectedAreLeftOut(t *testing.T) {
	t.Parallel()
	commands := func(options ...kong.Option) (paths []string) {
		parser, err := kong.New(&cli{}, options...)
		if err != nil {
			t.Fatal(err)
		}
		for _, leaf := range parser.Model.Leaves(false) {
			paths = append(paths, leaf.Path())
		}
		return paths
	}
	all := commands()
	for line, prefix := range map[string]string{
		"":                           "",
		"--help tx":                  "",
		"regoin status":              "",
		"tx --help":                  "tx ",
		"tx lsit":                    "tx ",
		"tx show list":               "tx show",
		"import-dtm":                 "import-dtm",
		"region divergence --settle": "region divergence ",
		"region divergence list":     "region divergence list",
	} {
		want := slices.DeleteFunc(slices.Clone(all), func(path string) bool { return !strings.HasPrefix(path, prefix) })
		if got := commands(onlyNamedCommands(strings.Fields(line))); len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("lockstep %s has the commands %q, want %q", line, got, want)
		}
	}
}
