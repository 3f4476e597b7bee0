package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// StartLimit is the default time that a process has to become ready.
const StartLimit = 60 * time.Second

// Node is a server that can be started again with the same arguments.
type Node struct {
	Name string
	// Addr is where it is reached. Listens is its own address, if that differs.
	Addr, Listens string
	// Ready is a URL that answers 200 once it is up. Without one, it is up once it listens.
	Ready string
	// Limit replaces StartLimit.
	Limit time.Duration
	// Spec may be changed directly only before the first start.
	Spec Spec

	mu       sync.Mutex
	current  *Process
	isKilled bool
}

// Launch starts it without waiting.
func (n *Node) Launch() error {
	n.endLeftovers()
	n.mu.Lock()
	defer n.mu.Unlock()
	p, err := Start(n.Spec)
	if err != nil {
		return err
	}
	n.current = p
	n.isKilled = false
	return nil
}

// endLeftovers kills the descendants of a process that has ended, because they may still hold its address.
func (n *Node) endLeftovers() {
	if p := n.Process(); p != nil && p.HasEnded() {
		p.Kill()
	}
}

// Start starts it, and waits until it is ready.
func (n *Node) Start(ctx context.Context) error {
	if err := n.Launch(); err != nil {
		return err
	}
	return n.await(ctx, n.Ready)
}

// ensure starts it unless it runs, and then waits like await. n may be nil.
func (n *Node) ensure(ctx context.Context, url string) error {
	if n == nil {
		return nil
	}
	if !n.Alive() {
		if err := n.Launch(); err != nil {
			return err
		}
	}
	return n.await(ctx, url)
}

// await waits until url answers, or without one until the node listens.
func (n *Node) await(ctx context.Context, url string) error {
	if url != "" {
		return n.Process().AwaitHTTP(ctx, url, cmp.Or(n.Limit, StartLimit))
	}
	return n.Process().AwaitTCP(ctx, cmp.Or(n.Listens, n.Addr), cmp.Or(n.Limit, StartLimit))
}

// Process returns the process that runs or ran last, or nil.
func (n *Node) Process() *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

// With adds arguments for its next starts.
func (n *Node) With(args ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Spec.Args = slices.Concat(n.Spec.Args, args)
}

// Replace replaces an argument for its next starts.
func (n *Node) Replace(old, replacement string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Spec.Args = slices.Clone(n.Spec.Args)
	n.Spec.Args[slices.Index(n.Spec.Args, old)] = replacement
}

// Program sets the program of its next starts.
func (n *Node) Program(path string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Spec.Path = path
}

// Data returns the directory with its name in its working directory.
func (n *Node) Data() string { return filepath.Join(n.Spec.Dir, n.Name) }

// Log returns the file with the output of all its starts.
func (n *Node) Log() string { return n.Spec.logPath() }

// PID returns that of Process, or 0.
func (n *Node) PID() int {
	if p := n.Process(); p != nil {
		return p.PID
	}
	return 0
}

// Kill sends SIGKILL, and returns once the process has ended.
func (n *Node) Kill() {
	n.mu.Lock()
	n.isKilled = true
	p := n.current
	n.mu.Unlock()
	if p != nil {
		p.Kill()
	}
}

// Close is Kill as an io.Closer.
func (n *Node) Close() error {
	n.Kill()
	return nil
}

// Stop sends SIGTERM, and SIGKILL after 15 seconds. It reports a failed exit, also an earlier one, unless Kill has caused it.
func (n *Node) Stop() error {
	n.mu.Lock()
	p, isKilled := n.current, n.isKilled
	n.mu.Unlock()
	if p == nil || isKilled {
		return nil
	}
	if err := p.stop(15 * time.Second); err != nil || p.err == nil {
		return err
	}
	return p.withLog(fmt.Errorf("%s: %w", n.Name, p.err))
}

// Terminate sends SIGTERM to the running process, and returns its exit error. Only ctx limits the wait.
func (n *Node) Terminate(ctx context.Context) error {
	if err := n.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	p := n.Process()
	select {
	case <-p.groupDone:
		return p.err
	case <-ctx.Done():
		return errors.Join(ctx.Err(), p.Stop())
	}
}

// Alive reports whether it has started and not ended.
func (n *Node) Alive() bool {
	p := n.Process()
	return p != nil && !p.HasEnded()
}

// Signal sends a signal to the running process.
func (n *Node) Signal(s syscall.Signal) error {
	if !n.Alive() {
		return fmt.Errorf("%s does not run", n.Name)
	}
	return n.Process().signalGroup(s)
}

// State returns its letter in the process table, such as T for stopped.
func (n *Node) State() (byte, error) {
	process, err := procfs.NewProc(n.PID())
	if err != nil {
		return 0, err
	}
	stat, err := process.Stat()
	if err != nil {
		return 0, err
	}
	return stat.State[0], nil
}

// Refuses reports whether nothing listens on its address.
func (n *Node) Refuses() bool { return connect(cmp.Or(n.Listens, n.Addr)) != nil }

// Runs reports whether the process is neither dead nor paused.
func (n *Node) Runs() bool {
	state, err := n.State()
	return n.Alive() && err == nil && state != 'T'
}
