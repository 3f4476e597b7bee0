//go:build servers && infra

package dtmcompat

import (
	"fmt"
	"net"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// The coordinator finds itself in Consul: each saga's action is its own NewGid.
func TestRegistrationAndLookupInConsul(t *testing.T) {
	port := freePort(t)
	gossip, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}) // freePort keeps the UDP port, which Consul needs too.
	must(t, err)
	must(t, gossip.Close())
	agent := start(t, local(port), testtools.Conda(t, "consul")+"/consul", "agent", "-dev", "-bind=127.0.0.1", "-client=127.0.0.1", "-hcl",
		fmt.Sprintf("disable_update_check=true ports{http=%d server=%d serf_lan=%d serf_wan=-1 dns=-1 grpc=-1}", port, freePort(t), gossip.Addr().(*net.TCPAddr).Port))
	c := startLockstep(t, fmt.Sprintf("MicroService: {Driver: dtm-driver-kratos, Target: 'consul://%s/dtm'}\n", local(port)), "--branch-connection-age", "1ms")
	calls := 0
	reaches := func(target string) bool {
		calls++
		request := saga(fmt.Sprint(calls), target+"/dtmgimp.Dtm/NewGid")
		request["protocol"], request["payloads"], request["retry_interval"] = "grpc", []string{""}, 3600
		status, _ := c.request(t, "POST", "dtmsvr/submit", request)
		return status == 200
	}
	goZero := "consul://" + local(port) + "/dtm?wait=14s&tag="
	eventually(t, "a go-zero target resolves", func() bool { return reaches(goZero + "rpc") })
	if kratos, otherTag := reaches("discovery:///dtm"), reaches(goZero+"other"); !kratos || otherTag {
		t.Errorf("reached a Kratos target: %v; a target with another tag: %v", kratos, otherTag)
	}
	if agent.Kill(); !reaches(goZero + "rpc") {
		t.Error("the last known instance is not used while Consul is down")
	}
}
