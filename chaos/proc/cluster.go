package proc

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/netspace"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// Ports of a member that has a host of its own.
const (
	clientPort = "2379"
	peerPort   = "2380"
)

// planArbiter returns the task that starts the arbiter.
func (b *builder) planArbiter() task {
	if !b.cfg.Five {
		return b.planEtcd(&b.Arbiter, "arbiter")
	}
	return func(ctx context.Context) (err error) {
		b.Arbiter, err = b.apart(ctx, "arbiter", 5)
		return err
	}
}

// planEtcd adds the members of an etcd cluster to nodes, and returns the task that starts them.
func (b *builder) planEtcd(nodes *[]*Node, cluster string) task {
	if b.etcdMembers == 3 {
		return b.planMembers(nodes, cluster+"-0", cluster+"-1", cluster+"-2")
	}
	return b.planMembers(nodes, cluster)
}

func (b *builder) planMembers(nodes *[]*Node, names ...string) task {
	var members []local.Member
	for _, name := range names {
		members = append(members, local.Member{Name: name, Client: b.next(), Peer: b.peerAddress(name)})
	}
	planned := b.launcher.Members(members...)
	for _, n := range planned {
		n.Addr = b.plain(n.Listens, "h2")
		if b.hasMemberLinks() {
			n.With("--listen-host", "127.0.0.1")
		}
		if b.secured() {
			n.With(append(b.pki.flags("--tls", "--tls-ca", "etcd"), "--tls-member-names", "etcd", "--strict-access")...)
		}
	}
	*nodes = append(*nodes, planned...)
	return func(ctx context.Context) error { return b.start(ctx, planned...) }
}

// apart starts an etcd whose members have a host each, so that any two of them can be cut from each other. Everybody else reaches
// them by links on loopback, whatever is cut.
func (d *Deployment) apart(ctx context.Context, name string, members int) (nodes []*Node, err error) {
	if d.Hosts, err = netspace.Open(members); err != nil {
		return nil, err
	}
	d.defers(d.Hosts.Close)
	var all []local.Member
	for i := range members {
		all = append(all, local.Member{Name: fmt.Sprintf("%s-%d", name, i), Client: d.Hosts.Addr(i) + ":" + clientPort, Peer: d.Hosts.Addr(i) + ":" + peerPort})
	}
	nodes = d.launcher.Members(all...)
	for i, n := range nodes {
		k, err := d.route(netproxy.Route{Name: n.Name, Listen: "127.0.0.1:0", To: n.Addr, Dial: d.Hosts.Dial})
		if err != nil {
			return nil, err
		}
		n.Addr, n.Listens, n.Spec.Space = k.Addr(), k.Addr(), d.Hosts.Space(i)
	}
	return nodes, d.start(ctx, nodes...)
}
