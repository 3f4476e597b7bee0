package demo

import (
	"path/filepath"
	"slices"
	"strings"
)

// This file runs the arbiter of lockstep dev. With --survive region, each region has a member that is lost with it.

// witnessMember belongs to no region.
const witnessMember = "arbiter"

func (d *dev) arbiterMembers() []string {
	if !d.state.Survive {
		return []string{witnessMember}
	}
	return []string{witnessMember, devRegions[0] + "-arbiter", devRegions[1] + "-arbiter"}
}

func (d *dev) startArbiter() error {
	d.arbiter = map[string]*process{}
	for _, name := range d.arbiterMembers() {
		if name == d.state.Lost+"-arbiter" {
			continue
		}
		if err := d.startArbiterMember(name); err != nil {
			return err
		}
	}
	return nil
}

// startArbiterMember does nothing if the member runs, or this deployment has none of that name.
func (d *dev) startArbiterMember(name string) error {
	if d.arbiter[name] != nil || !slices.Contains(d.arbiterMembers(), name) {
		return nil
	}
	var cluster []string
	for _, member := range d.arbiterMembers() {
		cluster = append(cluster, member+"="+d.address(member, "peer"))
	}
	member, err := start(d.Lockstep, filepath.Join(d.Dir, name+".log"), "arbiter", "--name", name, "--data-dir", filepath.Join(d.Dir, name),
		"--client", d.address(name), "--peer", d.address(name, "peer"), "--cluster", strings.Join(cluster, ","))
	if err == nil {
		d.arbiter[name] = member
	}
	return err
}

func (d *dev) killArbiterMember(region string) error {
	member := d.arbiter[region+"-arbiter"]
	if member == nil {
		return nil
	}
	delete(d.arbiter, region+"-arbiter")
	return member.kill()
}
