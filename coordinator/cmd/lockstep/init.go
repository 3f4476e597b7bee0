package main

import (
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/evaluation"
)

type initCmd struct {
	Dir        string   `arg:"" default:"." help:"Directory for the files. No file is overwritten."`
	Admin      string   `help:"Name in the admin's certificate and token." default:"admin"`
	Operator   []string `help:"Also create a certificate with the operator role." placeholder:"NAME"`
	Viewer     []string `help:"Also create a certificate with the viewer role." placeholder:"NAME"`
	PortOffset int      `help:"Add this to every port." placeholder:"N"`
	Survive    string   `help:"With the value region, the coordinators fail a region over and back by themselves. Adds two arbiter members and haproxy.cfg." enum:",region" default:"" placeholder:"region"`
}

// Run writes the files and prints the commands that start the deployment.
func (c *initCmd) Run(e *env) error {
	o := evaluation.Options{Dir: c.Dir, Admin: c.Admin, Operators: c.Operator, Viewers: c.Viewer, PortOffset: c.PortOffset, Survive: c.Survive != ""}
	if err := o.Check(); err != nil {
		return usageError{err}
	}
	if err := evaluation.Write(o); err != nil {
		return err
	}
	additions := "a payment service"
	if o.Survive {
		additions += " and the load balancer"
	}
	_, err := fmt.Fprintf(e.out, `Wrote the certificates, keys and configuration of the regions east and west. Start them:

  cd %s
%s
  lockstep region init --context regions.yaml
  lockstep broker --data-dir east/broker --listen %s 2>>east.log &
  lockstep broker --data-dir west/broker --listen %s 2>>west.log &
  lockstep serve --config east.yaml --regions-file coordinator-regions.yaml 2>>east.log &
  lockstep serve --config west.yaml --regions-file coordinator-regions.yaml 2>>west.log &

Then trust ca.crt, and sign in at https://%s/console/ with token.txt. docs/two-regions.md adds %s.
`, shellQuote(c.Dir), arbiterCommands(o), o.Address(36792), o.Address(37792), o.Address(36788), additions)
	return err
}

// arbiterCommands returns the lines that start the arbiter's members.
func arbiterCommands(o evaluation.Options) string {
	type member struct {
		name, dir    string
		client, peer int
	}
	members := []member{{"a", "arbiter", 36780, 36781}}
	command := "lockstep arbiter"
	if o.Survive {
		command += " --survive region"
		members = []member{{"east", "east/arbiter", 36780, 36781}, {"west", "west/arbiter", 37780, 37781}, {"witness", "witness/arbiter", 36784, 36785}}
	}
	var cluster, commands []string
	for _, m := range members {
		cluster = append(cluster, m.name+"="+o.Address(m.peer))
	}
	for _, m := range members {
		commands = append(commands, fmt.Sprintf(`  %s --name %s --data-dir %s --client %s --peer %s --cluster %s \
    --tls-cert arbiter.crt --tls-key arbiter.key --tls-ca ca.crt --tls-member-names arbiter --tls-coordinator-names lockstep --strict-access 2>%s.log &`,
			command, m.name, m.dir, o.Address(m.client), o.Address(m.peer), strings.Join(cluster, ","), strings.ReplaceAll(m.dir, "/", "-")))
	}
	return strings.Join(commands, "\n")
}
