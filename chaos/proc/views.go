package proc

import (
	"fmt"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file writes the regions files. Each has its own links to the arbiter and to the other regions.

// viewer is the user of a regions file. name begins the names of its links. Without a region, it has no links.
type viewer struct {
	name   string
	region *Region
}

func (b *builder) writeViews() {
	b.writeView(b.OperatorFile(), "suite", b.view(viewer{}, nil))
	for _, r := range b.regions {
		shared := b.view(viewer{r.Name, r}, &r.ArbiterLinks)
		r.File = filepath.Join(b.cfg.Dir, r.Name+".yaml")
		b.writeView(r.File, "suite", shared)
		for n := range r.GRPC {
			file, view := filepath.Join(b.cfg.Dir, fmt.Sprintf("%s-%d.yaml", r.Name, n)), shared
			switch {
			case n == 0 && len(r.GRPC) > 1: // The first of two coordinators can be cut off alone.
				before := len(b.Links)
				view = b.view(viewer{r.Name + "-0", r}, &r.OwnLinks)
				r.OwnLinks = append(r.OwnLinks, b.Links[before:]...)
			case !b.secured(): // It needs no credentials of its own.
				file = r.File
			}
			b.writeView(file, "lockstep", view)
			b.files[r] = append(b.files[r], file)
		}
	}
}

func listening(nodes []*Node) (addresses []string) {
	for _, n := range nodes {
		addresses = append(addresses, n.Listens)
	}
	return addresses
}

func (b *builder) view(v viewer, arbiterLinks *[]*netproxy.Link) topology.File {
	f := topology.File{Arbiter: listening(b.Arbiter), Regions: map[string]topology.Region{}}
	if v.region != nil && (b.cfg.Compact == nil || b.hasMemberLinks()) {
		f.Arbiter = b.via(arbiterLinks, v.name+"/arbiter", f.Arbiter...)
	}
	for _, r := range b.regions {
		grpc, admin := b.listen[r].GRPC, b.listen[r].Admin
		if v.region != nil && v.region != r {
			grpc, admin = b.via(&b.Links, v.name+"-"+r.Name+"/grpc", grpc...), b.via(&b.Links, v.name+"-"+r.Name+"/admin", admin...)
		}
		region := b.kafka[r](v)
		region.Grpc = grpc
		for _, address := range admin {
			region.Admin = append(region.Admin, b.scheme()+address)
		}
		f.Regions[r.Name] = region
	}
	return f
}

// brokerBehindLink is builder.kafka for a single broker. Its links replace the address that it advertises.
func (b *builder) brokerBehindLink(r *Region, address string) func(viewer) topology.Region {
	return func(v viewer) topology.Region {
		region, route := topology.Region{Kafka: []string{address}}, netproxy.Route{Name: v.name + "-" + r.Name + "/kafka", To: address, Kafka: true}
		if b.secured() {
			region.KafkaCa, region.KafkaSASL, region.KafkaUser, region.KafkaPasswordFile = b.pki.file("ca.crt"), "scram-sha-512", "lockstep", b.kafkaPasswordFile(r)
			route.TLS, route.Dial = b.pki.config("server"), b.pki.dial("suite") // The link must read the metadata.
		}
		switch {
		case v.region == r && r.BrokerLink != nil:
			region.Kafka[0] = r.BrokerLink.Addr()
		case v.region != nil && v.region != r && b.links:
			region.Kafka[0] = b.through(&b.Links, route)
		}
		return region
	}
}

// writeView writes a regions file. identity names its certificate in a secured deployment.
func (b *builder) writeView(path, identity string, f topology.File) {
	if b.secured() {
		ca, certificate, key := b.pki.file("ca.crt"), b.pki.file(identity+".crt"), b.pki.file(identity+".key")
		f.ArbiterCa, f.ArbiterCert, f.ArbiterKey = ca, certificate, key
		f.AdminCa, f.AdminCert, f.AdminKey = ca, certificate, key
		f.BranchCa, f.BranchCert, f.BranchKey = ca, certificate, key
	}
	b.fail(local.WriteRegionsFile(path, f))
}
