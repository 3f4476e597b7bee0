package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// errRejected means that a program does not accept a command line.
var errRejected = errors.New("command line rejected")

// helpFunc returns what a program prints for args followed by --help.
// Programs parse args first, so this also finds aliases and deprecated flags that the help hides.
type helpFunc func(args ...string) (string, error)

func programHelp(ctx context.Context, program string) helpFunc {
	return func(args ...string) (string, error) {
		out, err := output(ctx, ".", program, append(slices.Clone(args), "--help")...)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
			err = fmt.Errorf("%w: %w", errRejected, err)
		}
		return out, err
	}
}

// askingOnce keeps the answers of help. The result is safe for concurrent use.
func askingOnce(help helpFunc) helpFunc {
	var answers sync.Map
	return func(args ...string) (string, error) {
		answer, _ := answers.LoadOrStore(strings.Join(args, " "), sync.OnceValues(func() (string, error) { return help(args...) }))
		return answer.(func() (string, error))()
	}
}

// command is the interface of one command, as its help describes it.
type command struct {
	subcommands   []string        // full paths, such as "tx list"
	takesValue    map[string]bool // by each spelling of each flag
	variables     []string        // environment variables that set flags
	requiredFlags []string
	requiredArgs  int
	args          int
	variadic      bool
}

var (
	commandsHeading = regexp.MustCompile(`\n[A-Z].*:\n  [a-z]`)
	subcommandLine  = regexp.MustCompile(`(?m)^  ([a-z][\w-]*(?: [a-z][\w-]*)*)`)
	flagLine        = regexp.MustCompile(`(?m)^  (?:(-\w), |    )?--(\[no-\])?([\w-]+)(=)?`)
	variableName    = regexp.MustCompile(`\$[A-Z][A-Z0-9_]+`)
	usageFlag       = regexp.MustCompile(` (--[\w-]+)`)
	usageArg        = regexp.MustCompile(` (\[?)<([\w-]+)>( \.\.\.)?`)
)

// parseHelp reads a help page in kong's format.
func parseHelp(help helpFunc, args []string) (command, error) {
	text, err := help(args...)
	if err != nil {
		return command{}, err
	}
	c := command{takesValue: map[string]bool{}}
	options, subcommands := text, ""
	if at := commandsHeading.FindStringIndex(text); at != nil {
		options, subcommands = text[:at[0]], text[at[0]:]
	}
	for _, m := range subcommandLine.FindAllStringSubmatch(subcommands, -1) {
		c.subcommands = append(c.subcommands, m[1])
	}
	for _, m := range flagLine.FindAllStringSubmatch(options, -1) {
		short, negatable, name, value := m[1], m[2] != "", m[3], m[4] != ""
		c.takesValue["--"+name] = value
		if short != "" {
			c.takesValue[short] = value
		}
		if negatable {
			c.takesValue["--no-"+name] = false
		}
	}
	c.variables = variableName.FindAllString(options, -1)
	usage, _, _ := strings.Cut(options, "\n\n")
	for _, m := range usageFlag.FindAllStringSubmatch(usage, -1) {
		c.requiredFlags = append(c.requiredFlags, m[1])
	}
	for _, m := range usageArg.FindAllStringSubmatch(usage, -1) {
		c.args++
		c.variadic = m[3] != ""
		if m[1] == "" {
			c.requiredArgs++
		}
	}
	if _, ok := c.takesValue["--help"]; !ok || !strings.HasPrefix(usage, "Usage: ") {
		return c, fmt.Errorf("the help of %q has an unknown format:\n%s", args, text)
	}
	return c, nil
}

// commandChanges lists the ways in which a command line that the old program accepts fails with the current one.
func commandChanges(name string, old, current helpFunc) ([]string, error) {
	root, err := parseHelp(old, nil)
	if err != nil {
		return nil, err
	}
	if len(root.subcommands) == 0 {
		return nil, fmt.Errorf("the baseline's %s lists no commands", name)
	}
	found := make([][]string, len(root.subcommands))
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i, path := range root.subcommands {
		group.Go(func() error {
			changes, err := compareCommand(strings.Fields(path), old, current)
			for _, change := range changes {
				found[i] = append(found[i], fmt.Sprintf("%s %s: %s", name, path, change))
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(found...), nil
}

func compareCommand(path []string, old, current helpFunc) ([]string, error) {
	before, err := parseHelp(old, path)
	if err != nil {
		return nil, err
	}
	after, err := parseHelp(current, path)
	if errors.Is(err, errRejected) {
		return []string{"the command was removed"}, nil
	}
	if err != nil {
		return nil, err
	}
	var changes []string
	for _, flag := range slices.Sorted(maps.Keys(before.takesValue)) {
		takesValue, listed := after.takesValue[flag]
		if !listed {
			_, err := current(append(slices.Clone(path), flag)...)
			if err != nil && !errors.Is(err, errRejected) {
				return nil, err
			}
			if err != nil && strings.Contains(err.Error(), "unknown flag") {
				changes = append(changes, flag+" was removed")
				continue
			}
			takesValue = err != nil // the flag is known, and was rejected because it has no value
		}
		switch {
		case takesValue && !before.takesValue[flag]:
			changes = append(changes, flag+" now needs a value")
		case !takesValue && before.takesValue[flag]:
			changes = append(changes, flag+" no longer takes a value")
		}
	}
	for _, flag := range after.requiredFlags {
		if !slices.Contains(before.requiredFlags, flag) {
			changes = append(changes, flag+" is now required")
		}
	}
	for _, variable := range before.variables {
		if !slices.Contains(after.variables, variable) {
			changes = append(changes, variable+" is no longer listed")
		}
	}
	if after.requiredArgs > before.requiredArgs {
		changes = append(changes, "it requires more arguments")
	}
	if !after.variadic && (before.variadic || after.args < before.args) {
		changes = append(changes, "it accepts fewer arguments")
	}
	return changes, nil
}
