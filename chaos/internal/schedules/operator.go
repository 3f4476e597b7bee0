package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file runs the lockstep CLI.

// operate runs the CLI and logs its output. follow, if not nil, gets each line as it is printed.
func (p *player) operate(ctx context.Context, follow func(string), args ...string) (string, error) {
	limit := p.HangAfter
	if p.usesWallets() { // Their short limit would end a command before its own wait has reported the cause.
		limit *= 2
	}
	ctx, observe, stop := limitSteps(ctx, limit, p.limitHint())
	defer stop()
	var out strings.Builder
	began, command := time.Now(), "lockstep "+strings.Join(args, " ")
	err := p.d.Follow(ctx, func(line string) {
		out.WriteString(line + "\n")
		observe(line)
		if follow != nil {
			follow(line)
		}
	}, args...)
	_, logErr := fmt.Fprintf(p.log, "$ %s  # at %s, %.1f s\n%s", command, began.Format(time.TimeOnly), time.Since(began).Seconds(), &out)
	if err := errors.Join(err, context.Cause(ctx), logErr); err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", command, err, out.String()[max(0, out.Len()-2000):])
	}
	return out.String(), nil
}

// output runs a command with the operator's regions file.
func (p *player) output(ctx context.Context, args ...string) (string, error) {
	return p.operate(ctx, nil, p.withContext(args)...)
}

func (p *player) withContext(args []string) []string {
	return slices.Concat(args, []string{"--context", p.d.OperatorFile()})
}

func (p *player) command(ctx context.Context, args ...string) error {
	_, err := p.output(ctx, args...)
	return err
}

func (p *player) awaitSuccess(ctx context.Context, args ...string) error {
	return p.retry(ctx, func() error { return p.command(ctx, args...) })
}

// decode reads a command's JSON output.
func (p *player) decode(ctx context.Context, into any, args ...string) error {
	out, err := p.output(ctx, append(args, "-o", "json")...)
	if err != nil {
		return err
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(into); err != nil {
		return fmt.Errorf("decode the output of lockstep %s: %w", strings.Join(args, " "), err)
	}
	return nil
}

// awaitStatus waits until region status prints a text.
func (p *player) awaitStatus(ctx context.Context, expected, text string) error {
	return p.await(ctx, expected, func() error {
		out, err := p.output(ctx, "region", "status")
		return errors.Join(err, need(strings.Contains(out, text), "it prints:\n%s", out))
	})
}

// forbidStatus fails if region status matches a pattern now.
func (p *player) forbidStatus(ctx context.Context, expected string, forbidden *regexp.Regexp) error {
	out, err := p.output(ctx, "region", "status")
	if forbidden.MatchString(out) {
		return &Violation{expected, fmt.Errorf("the status is:\n%s", out)}
	}
	return err
}

// diagnose adds the deployment's state to operator.log.
func (p *player) diagnose(ctx context.Context) {
	if err := errors.Join(p.command(ctx, "region", "status"), p.command(ctx, "drift", "list")); err != nil {
		p.say("%v", err)
	}
}
