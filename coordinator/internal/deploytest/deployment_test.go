//go:build infra

package deploytest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// deployment is two regions with the payment service. A proxy carries the traffic between them.
type deployment struct {
	t             *testing.T
	file, control string
	east, west    *region
}

type region struct {
	name, grpc, http, admin, kafka, shop, gateway, dir, file string
	broker, coordinator                                      process
	store                                                    []string // flags; nil means embedded
}

func newDeployment(t *testing.T) *deployment {
	d := &deployment{t: t, control: freeAddr(t)}
	newRegion := func(name string) *region {
		return &region{name: name, grpc: freeAddr(t), http: freeAddr(t), admin: freeAddr(t), kafka: freeAddr(t), shop: freeAddr(t), gateway: freeAddr(t), dir: t.TempDir()}
	}
	d.east, d.west = newRegion("east"), newRegion("west")
	proxy := []string{"proxy", "--control", d.control}
	entry := func(r *region, far bool) string {
		at := func(kind, address string) string {
			if !far {
				return address
			}
			listen := freeAddr(t)
			proxy = append(proxy, "--route", r.name+"/"+kind+"="+listen+">"+address)
			return listen
		}
		return fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n", r.name, at("grpc", r.grpc), "http://"+at("admin", r.admin), at("kafka", r.kafka))
	}
	head := fmt.Sprintf("arbiter: [%q]\nregions:\n", startEtcd(t))
	file := func(eastFar, westFar bool) string {
		return write(t, filepath.Join(t.TempDir(), "regions.yaml"), head+entry(d.east, eastFar)+entry(d.west, westFar))
	}
	d.file, d.east.file, d.west.file = file(false, false), file(false, true), file(true, false)
	start(t, program(t, "lockstep-chaos"), proxy...)
	d.cli("region", "init")
	for _, r := range []*region{d.east, d.west} {
		d.startBroker(r)
		payments := local.Participants("payments", "sqlite:"+r.dir+"/shop", r.shop).With("--gateway-listen", r.gateway, "--coordinator", r.grpc)
		start(t, program(t, payments.Program), payments.Args...)
	}
	d.cli("participant", "set", "payments", "--placement", "replicated", "--account-field", "account", "--endpoint", "east=http://"+d.east.shop+",west=http://"+d.west.shop)
	d.cli("participant", "set", "gateway", "--placement", "replicated", "--account-field", "account", "--endpoint", "east=http://"+d.east.gateway+",west=http://"+d.west.gateway)
	return d
}

// cli repeats a command until it succeeds.
func (d *deployment) cli(args ...string) {
	d.t.Helper()
	succeeds(d.t, program(d.t, "lockstep"), append(args, "--context", d.file)...)
}

func (d *deployment) startBroker(r *region) {
	r.broker = start(d.t, program(d.t, "lockstep"), local.Broker(r.dir+"/broker", r.kafka).Args...)
}

func (d *deployment) serve(r *region, flags ...string) {
	store := r.store
	if store == nil {
		store = []string{"--embedded", "--data-dir", r.dir + "/data"}
	}
	flags = append(flags, store...)
	command := local.Coordinator(local.Addresses{HTTP: r.http, GRPC: r.grpc, Admin: r.admin}).InRegion(r.name, r.file).With(flags...)
	r.coordinator = start(d.t, program(d.t, command.Program), command.Args...)
	request(d.t, command.Ready, "")
}

// failOver forces east's slots over to west.
func (d *deployment) failOver() {
	args := []string{"region", "failover", "--context", d.file, "--from", "east", "--to", "west", "--at-risk", "allow", "--fenced-by", "power", "--confirm-region", "east"}
	eventually(d.t, func() error {
		plan, err := try(exec.CommandContext(d.t.Context(), program(d.t, "lockstep"), append(args, "--dry-run")...))
		if err == nil {
			_, err = try(exec.CommandContext(d.t.Context(), program(d.t, "lockstep"), append(args, strings.Fields(regexp.MustCompile(`--plan \w+`).FindString(plan))...)...))
		}
		return err
	})
}
