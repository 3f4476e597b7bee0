// Package proc is a deployment of Lockstep as real processes that can be killed, paused and started again: an arbiter, and
// for each of two regions a broker, coordinators with their etcd, and wallets behind a tap. Loopback alone.
//
// Its law: it ends what it started, by pid, whatever happened; a process that it started dies with it.
package proc

import (
	"github.com/lockstep-tx/lockstep/deploy/local"
)

const readyLimit = local.StartLimit

// Node is a process that can be started again with what it had.
type Node = local.Node

// NewNode describes a process that belongs to no deployment of ours. It listens on addr, and is up once ready, a URL, answers
// 200; "" where it only listens. The caller starts it, and ends it with Close.
func NewNode(addr, ready string, s local.Spec) *Node {
	return &Node{Name: s.Name, Addr: addr, Ready: ready, Spec: s}
}
