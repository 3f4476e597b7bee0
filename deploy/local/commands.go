package local

import (
	"slices"
	"strings"
)

// This file has the command lines of Lockstep's servers. The upgrade tests also pass them to every past release.

// Command describes a server. Addr and Ready are those of its Node.
type Command struct {
	// Program is a path, or the name of a file in Deployment.Bin.
	Program     string
	Args        []string
	Addr, Ready string
}

func lockstep(addr, ready string, args ...string) Command {
	return Command{Program: "lockstep", Args: args, Addr: addr, Ready: ready}
}

// With returns the command with more arguments.
func (c Command) With(args ...string) Command {
	c.Args = slices.Concat(c.Args, args)
	return c
}

// Member is a member of an arbiter. Client and Peer are HOST:PORT.
type Member struct{ Name, Client, Peer string }

// Arbiter runs one of all members. Without all, it is the only one.
func Arbiter(dataDir string, m Member, all ...Member) Command {
	if len(all) == 0 {
		all = []Member{m}
	}
	var cluster []string
	for _, member := range all {
		cluster = append(cluster, member.Name+"="+member.Peer)
	}
	return lockstep(m.Client, "", "arbiter", "--name", m.Name, "--data-dir", dataDir, "--client", m.Client, "--peer", m.Peer, "--cluster", strings.Join(cluster, ","))
}

// Broker runs the embedded Kafka broker.
func Broker(dataDir, addr string) Command {
	return lockstep(addr, "", "broker", "--data-dir", dataDir, "--listen", addr)
}

// Addresses are where a coordinator listens, as HOST:PORT.
type Addresses struct{ HTTP, GRPC, Admin string }

// Coordinator runs a coordinator. The caller adds the flags of its stores.
func Coordinator(at Addresses) Command {
	return lockstep(at.GRPC, "http://"+at.Admin+"/readyz", "serve", "--http-addr", at.HTTP, "--grpc-addr", at.GRPC, "--admin-addr", at.Admin)
}

// Embedded runs a coordinator with its own etcd.
func Embedded(dataDir string, at Addresses) Command {
	return Coordinator(at).With("--embedded", "--data-dir", dataDir)
}

// InRegion makes a coordinator part of a region.
func (c Command) InRegion(name, regionsFile string) Command {
	return c.With("--region", name, "--regions-file", regionsFile)
}

// Participants runs a service of lockstep-participants, such as payments or wallet.
func Participants(service, db, addr string) Command {
	return Command{Program: "lockstep-participants", Args: []string{service, "--db", db, "--listen", addr}, Addr: addr, Ready: "http://" + addr + "/healthz"}
}
