package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

const embeddedStartLimit = 2 * time.Minute

// embedded runs a one-region deployment as child processes. It uses the ordinary commands and directories,
// so an operator can later add a region, or run the same stores separately.
type embedded struct {
	*paymentsCmd
	set     *assembly
	program string
	state   embeddedState
	ended   func(error) // called when a child has ended
}

func findCoordinator() (string, error) {
	if self, err := os.Executable(); err == nil {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), "lockstep")); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("lockstep")
	if err != nil {
		return "", fmt.Errorf("the embedded coordinator needs the program lockstep, beside this one or in PATH: %w", err)
	}
	return path, nil
}

// start returns when the service is registered. It calls failed if a child ends.
func (e *embedded) start(ctx context.Context, failed func(error)) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	ctx, cancel := context.WithTimeout(ctx, embeddedStartLimit)
	defer cancel()
	e.ended = func(err error) {
		abort(err)
		failed(err)
	}
	e.spawn("arbiter", "arbiter", "--name", "a", "--client", e.state.Arbiter, "--peer", e.state.Peer, "--cluster", "a="+e.state.Peer)
	e.spawn("broker", "broker", "--listen", e.state.Broker)
	if !e.state.Registered {
		if err := e.lockstep(ctx, "region", "init", "--timeout", embeddedStartLimit.String()); err != nil {
			return err
		}
	}
	e.spawn("coordinator", "serve", "--embedded", "--region", e.Region, "--regions-file", e.RegionsFile,
		"--admin-addr", e.Embedded.AdminAddr, "--http-addr", e.Embedded.HTTPAddr, "--grpc-addr", e.Embedded.GRPCAddr)
	if err := e.awaitCoordinator(ctx); err != nil {
		return err
	}
	e.set.log.Info("the embedded coordinator is ready", "console", "http://"+e.Embedded.AdminAddr+"/console/", "context", e.RegionsFile)
	if e.state.Registered {
		return nil
	}
	for name, address := range map[string]string{e.Participant: e.Listen, e.GatewayParticipant: e.GatewayListen} {
		if err := e.lockstep(ctx, "participant", "set", name, "--placement", "replicated", "--account-field", "account", "--endpoint", e.Region+"=http://"+address); err != nil {
			return err
		}
	}
	e.state.Registered = true
	return e.saveState()
}

// spawn runs a child until the assembly closes.
func (e *embedded) spawn(name string, args ...string) {
	e.set.run(context.Background(), func(ctx context.Context) {
		runtime.LockOSThread() // The kernel kills the child when the thread that started it ends.
		defer runtime.UnlockOSThread()
		path := e.path(name + ".log")
		log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err == nil {
			child := exec.CommandContext(ctx, e.program, append(args, "--data-dir", e.path(name))...)
			child.Stdout, child.Stderr = log, log
			child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
			child.Cancel = func() error { return child.Process.Signal(syscall.SIGTERM) }
			child.WaitDelay = 15 * time.Second
			err = errors.Join(child.Run(), log.Close())
		}
		e.ended(errors.Join(fmt.Errorf("the embedded %s has stopped; %s says why", name, path), err))
	})
}

func (e *embedded) awaitCoordinator(ctx context.Context) error {
	for client := (http.Client{Timeout: 5 * time.Second}); ; {
		response, err := client.Get("http://" + e.Embedded.AdminAddr + "/readyz")
		if err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("wait for the embedded coordinator, which logs to %s: %w", e.path("coordinator.log"), context.Cause(ctx))
		}
	}
}

func (e *embedded) lockstep(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, e.program, append(args, "--context", e.RegionsFile)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("lockstep %s %s: %w: %s", args[0], args[1], cmp.Or(context.Cause(ctx), err), bytes.TrimSpace(out))
	}
	return nil
}
