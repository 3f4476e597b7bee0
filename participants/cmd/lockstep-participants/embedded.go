package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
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
	d := &local.Deployment{Programs: map[string]string{"lockstep": e.program}, Dir: e.path(""), File: e.RegionsFile, Limit: embeddedStartLimit, Exists: e.state.Registered}
	at := local.Addresses{HTTP: e.Embedded.HTTPAddr, GRPC: e.Embedded.GRPCAddr, Admin: e.Embedded.AdminAddr}
	region := &local.Region{
		Name:         e.Region,
		Member:       d.Node("arbiter", local.Arbiter(e.path("arbiter"), local.Member{Name: "a", Client: e.state.Arbiter, Peer: e.state.Peer})),
		Broker:       d.Node("broker", local.Broker(e.path("broker"), e.state.Broker)),
		Coordinators: []*local.Node{d.Node("coordinator", local.Embedded(e.path("coordinator"), at).InRegion(e.Region, e.RegionsFile))},
	}
	d.Arbiter, d.Regions = []*local.Node{region.Member}, []*local.Region{region}
	d.Participants = []local.Participant{
		local.Replicated(e.Participant, e.Region+"=http://"+e.Listen),
		local.Replicated(e.GatewayParticipant, e.Region+"=http://"+e.GatewayListen),
	}
	if err := d.Start(ctx); err != nil {
		for _, child := range slices.Backward(region.Nodes()) {
			if child.Alive() {
				err = errors.Join(err, child.Stop())
			}
		}
		return fmt.Errorf("start the embedded coordinator: %w", err)
	}
	for _, child := range region.Nodes() {
		e.set.run(context.Background(), func(closing context.Context) {
			select {
			case <-child.Process().Done():
			case <-closing.Done():
			}
			failed(errors.Join(fmt.Errorf("the embedded %s has stopped; %s says why", child.Name, child.Log()), child.Stop()))
		})
	}
	e.set.log.Info("the embedded coordinator is ready", "console", "http://"+e.Embedded.AdminAddr+"/console/", "context", e.RegionsFile)
	if e.state.Registered {
		return nil
	}
	e.state.Registered = true
	return e.saveState()
}
