package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

const embeddedStartLimit = 2 * time.Minute

// embedded runs a one-region deployment as child processes. It uses the ordinary commands and directories,
// so an operator can later add a region, or run the same stores separately.
type embedded struct {
	*paymentsCmd
	set     *assembly
	program string
	state   embeddedState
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
	arbiter, err := e.spawn(failed, "arbiter", "arbiter", "--name", "a", "--client", e.state.Arbiter, "--peer", e.state.Peer, "--cluster", "a="+e.state.Peer)
	if err != nil {
		return err
	}
	if _, err := e.spawn(failed, "broker", "broker", "--listen", e.state.Broker); err != nil {
		return err
	}
	if err := arbiter.AwaitTCP(ctx, e.state.Arbiter, embeddedStartLimit); err != nil {
		return err
	}
	if !e.state.Registered {
		if err := e.lockstep(ctx, "region", "init", "--timeout", embeddedStartLimit.String()); err != nil {
			return err
		}
	}
	coordinator, err := e.spawn(failed, "coordinator", "serve", "--embedded", "--region", e.Region, "--regions-file", e.RegionsFile,
		"--admin-addr", e.Embedded.AdminAddr, "--http-addr", e.Embedded.HTTPAddr, "--grpc-addr", e.Embedded.GRPCAddr)
	if err != nil {
		return err
	}
	if err := coordinator.AwaitHTTP(ctx, "http://"+e.Embedded.AdminAddr+"/readyz", embeddedStartLimit); err != nil {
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

func (e *embedded) spawn(failed func(error), name string, args ...string) (*proc.Process, error) {
	child, err := proc.Start(proc.Spec{Name: name, Path: e.program, Args: append(args, "--data-dir", e.path(name)), Dir: e.Embedded.DataDir})
	if err != nil {
		return nil, err
	}
	e.set.onClose(child.Stop)
	go func() {
		<-child.Done()
		failed(fmt.Errorf("the embedded %s has stopped; see %s", name, child.Log))
	}()
	return child, nil
}

func (e *embedded) lockstep(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, e.program, append(args, "--context", e.RegionsFile)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("lockstep %s %s: %w: %s", args[0], args[1], err, bytes.TrimSpace(out))
	}
	return nil
}
