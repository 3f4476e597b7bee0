package proc

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/netspace"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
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
	var peers []string
	for _, name := range names {
		peers = append(peers, name+"="+b.peerAddress(name))
	}
	for _, name := range names {
		client := b.next()
		args := b.member(name, client, peers)
		if b.hasMemberLinks() {
			args = append(args, "--listen-host", "127.0.0.1")
		}
		if b.secured() {
			args = slices.Concat(args, b.pki.flags("--tls", "--tls-ca", "etcd"), []string{"--tls-member-names", "etcd", "--strict-access"})
		}
		*nodes = append(*nodes, &Node{Name: name, Addr: b.plain(client, "h2"), listens: client,
			spec: proc.Spec{Name: name, Path: b.Program("lockstep"), Args: args, Dir: b.cfg.Dir, Env: b.cfg.Env}})
	}
	return func(ctx context.Context) error {
		for _, n := range *nodes {
			if _, err := b.start(ctx, n); err != nil {
				return err
			}
		}
		return nil
	}
}

// member is the command line of one of all members, given as NAME=PEER.
func (d *Deployment) member(name, client string, all []string) []string {
	args := []string{"arbiter", "--name", name, "--data-dir", filepath.Join(d.cfg.Dir, name), "--client", client}
	for _, m := range all {
		if peer, own := strings.CutPrefix(m, name+"="); own {
			args = append(args, "--peer", peer)
		}
		args = append(args, "--cluster", m)
	}
	return args
}

// apart starts an etcd whose members have a host each, so that any two of them can be cut from each other. Everybody else reaches
// them by links on loopback, whatever is cut.
func (d *Deployment) apart(ctx context.Context, name string, members int) (nodes []*Node, err error) {
	if d.Hosts, err = netspace.Open(members); err != nil {
		return nil, err
	}
	d.defers(d.Hosts.Close)
	var all []string
	for i := range members {
		all = append(all, fmt.Sprintf("%s-%d=%s:%s", name, i, d.Hosts.Addr(i), peerPort))
	}
	for i := range members {
		n, client := fmt.Sprintf("%s-%d", name, i), d.Hosts.Addr(i)+":"+clientPort
		k, err := d.route(netproxy.Route{Name: n, Listen: "127.0.0.1:0", To: client, Dial: d.Hosts.Dial})
		if err != nil {
			return nodes, err
		}
		member, err := d.start(ctx, &Node{Name: n, Addr: k.Addr(), spec: proc.Spec{Name: n, Path: filepath.Join(d.cfg.Bin, "lockstep"), Args: d.member(n, client, all), Dir: d.cfg.Dir, Env: d.cfg.Env, Space: d.Hosts.Space(i)}})
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, member)
	}
	return nodes, nil
}
