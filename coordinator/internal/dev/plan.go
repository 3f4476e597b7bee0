package dev

import (
	"path/filepath"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// plan describes the processes, and writes the regions file.
func (d *dev) plan() error {
	d.launcher = local.Deployment{Bin: filepath.Dir(d.Lockstep), Programs: map[string]string{"lockstep": d.Lockstep}, Dir: d.Dir, File: d.regionsFile()}
	member := func(name string) local.Member {
		return local.Member{Name: name, Client: d.address(name), Peer: d.address(name, "peer")}
	}
	members := []local.Member{member("arbiter")}
	if d.state.Survive {
		members = append(members, member(devRegions[0]+"-arbiter"), member(devRegions[1]+"-arbiter"))
	}
	d.launcher.Arbiter = d.launcher.Members(members...)
	for i, name := range devRegions {
		at := local.Addresses{HTTP: d.address(name, "http"), GRPC: d.address(name, "grpc"), Admin: d.address(name, "admin")}
		r, err := d.launcher.AddRegion(name, at, d.address(name, "kafka"), d.regionsFile(), "--log-level", "warn")
		if err != nil {
			return err
		}
		r.IsLost = name == d.state.Lost
		if d.state.Survive {
			r.Member = d.launcher.Arbiter[1+i]
			r.Coordinators[0].With("--survive", "region", "--failback-after", devFailbackAfter.String())
		}
	}
	for _, s := range d.services {
		if err := d.planService(s); err != nil {
			return err
		}
	}
	return local.WriteRegionsFile(d.regionsFile(), d.launcher.Topology(nil))
}

func (d *dev) planService(s service) error {
	registration := local.Participant{Name: s.Name, AccountField: s.AccountField, Placement: s.Placement}
	for _, r := range d.launcher.Regions {
		values := local.Placeholders{
			Listen: d.address(r.Name, "service", s.Name), App: d.address(r.Name, "application", s.Name), Coordinator: r.GRPC,
			Dir: filepath.Join(d.Dir, r.Name, "service-"+s.Name), Region: r.Name, Participant: s.Name,
		}
		values.DB, values.BarrierSchema = d.database(s, r.Name)
		instance, err := d.launcher.Service(r.Name+"/"+s.Name, s.Recipe, values)
		if err != nil {
			return err
		}
		instance.Spec.Log = filepath.Join(d.Dir, r.Name, s.Name+"-service.log")
		r.Services = append(r.Services, instance)
		registration.Endpoints = append(registration.Endpoints, r.Name+"=http://"+values.Listen)
	}
	d.launcher.Participants = append(d.launcher.Participants, registration)
	return nil
}
