package schedules

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/docs/runbooks"
)

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// runbook executes the commands of one section of a page in order. After an error it executes nothing more.
type runbook struct {
	p        *player
	page     string
	commands []string
	// values replaces words of the commands, such as FILE.
	values map[string][]string
	err    error
}

func (p *player) openRunbook(page, heading string) *runbook {
	raw, err := runbooks.Pages.ReadFile(page + ".md")
	b := &runbook{p: p, page: page, err: err, values: map[string][]string{
		"FILE": {p.d.Regions[west].File}, "WEST": {p.d.Regions[west].Admin[0]}, "30s": {"1s"}, "block": strings.Fields(p.outcome.Fault.atRisk)}}
	_, section, _ := strings.Cut(string(raw), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range shellBlock.FindAllStringSubmatch(section, -1) {
		for line := range strings.Lines(strings.TrimSpace(block[1])) {
			b.commands = append(b.commands, strings.TrimSpace(line))
		}
	}
	return b
}

// do runs a step that has no command.
func (b *runbook) do(step func() error) {
	if b.err == nil {
		b.err = step()
	}
}

// step passes the arguments of the next command, which must start with prefix, to execute.
func (b *runbook) step(prefix string, execute func(args []string) error) {
	b.do(func() error {
		if len(b.commands) == 0 || !strings.HasPrefix(b.commands[0], "lockstep "+prefix) {
			return fmt.Errorf("expected the command %q, but the page continues with %q", prefix, b.commands)
		}
		var args []string
		for _, word := range strings.Fields(b.commands[0])[1:] {
			if value, ok := b.values[word]; ok {
				args = append(args, value...)
			} else {
				args = append(args, word)
			}
		}
		b.p.say("%s.md: %s", b.page, b.commands[0])
		b.p.count("runbook commands")
		b.commands = b.commands[1:]
		return execute(slices.Clip(args))
	})
}

// once runs the next command, which must succeed.
func (b *runbook) once(ctx context.Context, prefix string) (out string) {
	b.step(prefix, func(args []string) (err error) {
		out, err = b.p.requireExit(ctx, 0, args...)
		return err
	})
	return out
}

// until repeats the next command until it succeeds and prints text.
func (b *runbook) until(ctx context.Context, prefix, text string) {
	b.step(prefix, func(args []string) error {
		return b.p.retry(ctx, func() error {
			out, err := b.p.requireExit(ctx, 0, args...)
			if err == nil && !strings.Contains(out, text) {
				err = fmt.Errorf("lockstep %s does not print %q:\n%s", prefix, text, out)
			}
			return err
		})
	})
}

// end returns the first error. Commands that were not executed are an error too.
func (b *runbook) end() error {
	if b.err != nil {
		return fmt.Errorf("%s.md: %w", b.page, b.err)
	}
	if len(b.commands) > 0 {
		return fmt.Errorf("%s.md: commands were not executed: %q", b.page, b.commands)
	}
	return nil
}

// requireExit runs a runbook's command, which must exit with code.
func (p *player) requireExit(ctx context.Context, code int, args ...string) (string, error) {
	out, err := p.operate(ctx, nil, args...)
	if exit, hasExited := errors.AsType[*exec.ExitError](err); hasExited && exit.ExitCode() == code {
		return out, nil
	}
	return out, errors.Join(err, need(code == 0, "lockstep %s did not exit with code %d:\n%s", strings.Join(args, " "), code, out))
}
