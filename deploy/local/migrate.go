package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
)

// Migrate runs a topology's migration command, if there is one, in the working directory.
// It puts bin first in PATH, so that a script can call Lockstep's programs.
func (p Placeholders) Migrate(ctx context.Context, command, env []string, bin, log string) error {
	if len(command) == 0 {
		return nil
	}
	args, err := p.Expand(command)
	if err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	program, err := FindProgram(bin, args[0])
	if err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	env = append([]string{"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}, env...)
	process, err := Start(Spec{Name: "migrate", Path: program, Args: args[1:], Env: env, Log: log})
	if err != nil {
		return err
	}
	err = process.Wait(ctx)
	output, readErr := maskLog(log)
	if err != nil {
		return errors.Join(fmt.Errorf("migrate failed in %s (%w): %s", p.Region, err, lastLines(output)), readErr)
	}
	return readErr
}

var passwordInURL = regexp.MustCompile(`(://[^\s:/@]*:)[^\s/@]+@`)

func maskPasswords(text []byte) []byte { return passwordInURL.ReplaceAll(text, []byte("${1}xxxxx@")) }

// maskLog hides the passwords of URLs in a log, and returns its text. A failed script often prints its arguments.
func maskLog(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text = maskPasswords(text)
	return text, os.WriteFile(path, text, 0o600)
}
