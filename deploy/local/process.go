package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ErrNotStopped means that a process has ignored SIGTERM, and was killed.
var ErrNotStopped = errors.New("ignored SIGTERM")

// Spec says what to start.
type Spec struct {
	Name string   // for messages
	Path string   // the program
	Args []string // without argv[0]
	Env  []string // added to the caller's environment
	Dir  string   // the working directory
	Log  string   // the file that the output is appended to; the default is Dir/Name.log

	// Stdout, if set, receives the standard output instead of the log. It must not block.
	Stdout io.Writer
	// Space, if set, is the network namespace to run in. That requires CAP_SYS_ADMIN.
	Space *os.File
}

func (s *Spec) logPath() string { return cmp.Or(s.Log, filepath.Join(s.Dir, s.Name+".log")) }

// Process is a started child. Signals also reach its descendants, unless they leave its process group. Its methods are safe for concurrent use.
type Process struct {
	Name string
	PID  int
	Log  string
	// Cmd is for reading and for signals. Process waits for it.
	Cmd *exec.Cmd

	done chan struct{}
	err  error // the result of Cmd.Wait, once done is closed
	// groupDone is closed after done, when the descendants have ended too.
	groupDone chan struct{}
	// logStart is the length of the log before this start.
	logStart int64
}

// spawner runs every fork on one thread that never ends, because the kernel kills a child when the thread that forked it ends.
var spawner = sync.OnceValue(func() chan func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// spawn starts a child that dies with the caller. Its own process group keeps Ctrl-C away, so the caller chooses the order of stopping.
func spawn(cmd *exec.Cmd, space *os.File) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	spawner() <- func() { started <- inSpace(space, cmd.Start) }
	return <-started
}

// inSpace calls start on this thread, within a network namespace.
func inSpace(space *os.File, start func() error) (err error) {
	if space == nil {
		return start()
	}
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, own.Close()) }()
	if err := unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	defer func() {
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil { // All later children would start in the wrong namespace.
			panic(fmt.Sprintf("leave a network namespace: %v", err))
		}
	}()
	return start()
}

// Output runs a program to its end, and returns its standard output. The error includes its standard error.
func Output(ctx context.Context, program string, args ...string) (string, error) {
	return output(exec.CommandContext(ctx, program, args...))
}

func output(cmd *exec.Cmd) (string, error) {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := spawn(cmd, nil)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil { // Later arguments may have passwords.
		err = fmt.Errorf("%s %s: %w: %s", filepath.Base(cmd.Path), strings.Join(cmd.Args[1:min(3, len(cmd.Args))], " "), err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), err
}

// Start starts a process. The caller ends it with Stop or Kill.
func Start(s Spec) (*Process, error) {
	log, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("log of %s: %w", s.Name, err)
	}
	logStart, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("log of %s: %w", s.Name, err), log.Close())
	}
	cmd := exec.Command(s.Path, s.Args...)
	cmd.Dir, cmd.Env = s.Dir, append(os.Environ(), s.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	if s.Stdout != nil {
		cmd.Stdout = s.Stdout
	}
	if err := errors.Join(spawn(cmd, s.Space), log.Close()); err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	p := &Process{Name: s.Name, PID: cmd.Process.Pid, Log: s.logPath(), Cmd: cmd, done: make(chan struct{}), groupDone: make(chan struct{}), logStart: logStart}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
		awaitGroup(p.PID)
		close(p.groupDone)
	}()
	return p, nil
}

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// HasEnded reports whether Done is closed.
func (p *Process) HasEnded() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Stop sends SIGTERM, and returns once the process has ended. After ten seconds it kills it, and returns ErrNotStopped.
func (p *Process) Stop() error { return p.stop(10 * time.Second) }

func (p *Process) stop(grace time.Duration) error {
	p.signal(syscall.SIGTERM)
	select {
	case <-p.groupDone:
		return nil
	case <-time.After(grace):
	}
	p.Kill()
	return fmt.Errorf("%s (pid %d) %w for %s and was killed", p.Name, p.PID, ErrNotStopped, grace)
}

// Kill sends SIGKILL, and returns once the process has ended.
func (p *Process) Kill() {
	p.signal(syscall.SIGKILL)
	<-p.groupDone
}

func (p *Process) signal(sig syscall.Signal) {
	if err := p.signalGroup(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		slog.Warn("a signal could not be sent", "process", p.Name, "err", err)
	}
}

// Wait returns the process's exit error. If ctx ends first, it stops the process.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		if err := p.Stop(); err != nil {
			return errors.Join(ctx.Err(), err)
		}
		return ctx.Err()
	}
}
