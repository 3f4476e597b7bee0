package local

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// Service is a participant's process in one region.
type Service struct {
	*Node
	// application and migrate may be nil.
	application *Node
	migrate     func(context.Context) error
	isShared    bool
}

// Recipe has the keys of a topology file that say how to start a participant.
type Recipe struct {
	Command, Application, Migrate []string
	Env                           map[string]string
	Ready, Placement              string
}

// Service returns a topology's service that has not started. The logs of its application and its migration begin with name.
func (d *Deployment) Service(name string, r Recipe, values Placeholders) (*Service, error) {
	env, err := values.Environment(r.Env)
	env = append(env, d.Env...)
	node := func(name string, command []string, addr, ready string) *Node {
		args, expandErr := values.Expand(command)
		err = cmp.Or(err, expandErr)
		n := d.Node(name, Command{Args: args[1:], Addr: addr, Ready: ready})
		n.Spec.Path = args[0]
		n.Spec.Env = env
		return n
	}
	s := &Service{Node: node(name, r.Command, values.Listen, "http://"+values.Listen+r.Ready), isShared: r.Placement == "shared"}
	if len(r.Application) > 0 {
		s.application = node(name+"-application", r.Application, values.App, "")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	s.migrate = func(ctx context.Context) error {
		if err := os.MkdirAll(values.Dir, 0o700); err != nil {
			return err
		}
		if err := values.Migrate(ctx, r.Migrate, env, d.Bin, filepath.Join(d.Dir, name+"-migrate.log")); err != nil {
			return err
		}
		for _, n := range withoutNil([]*Node{s.application, s.Node}) { // The migration may have installed the programs.
			program, findErr := FindProgram(d.Bin, n.Spec.Path)
			program, err := filepath.Abs(program)
			if err := cmp.Or(findErr, err); err != nil {
				return err
			}
			n.Program(program)
		}
		return nil
	}
	return s, nil
}

// StartService runs a service's migration, and starts its application and then the service.
// It waits until the service listens, or with CoordinatorsFirst until it is ready.
func (d *Deployment) StartService(ctx context.Context, s *Service) error {
	if s.isShared {
		d.sharedStart.Lock()
		defer d.sharedStart.Unlock()
	}
	for _, n := range withoutNil([]*Node{s.application, s.Node}) {
		n.endLeftovers()
		if !n.Alive() && !n.Refuses() { // The other program would make it look ready.
			return fmt.Errorf("%s: %s: address already in use; stop the program that listens there", n.Name, n.Listens)
		}
	}
	if s.migrate != nil && !s.Alive() {
		if err := s.migrate(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	if err := s.application.ensure(ctx, ""); err != nil {
		return err
	}
	if d.CoordinatorsFirst {
		return s.ensure(ctx, s.Ready)
	}
	return s.ensure(ctx, "")
}
