package proc

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// planCoordinators creates the coordinators of the ith region.
func (b *builder) planCoordinators(i int, r *Region) {
	program, flags := "lockstep", slices.Concat(b.flags, b.currentFlags)
	if b.cfg.Previous != "" && i == 0 {
		program, flags = b.Before(program), b.flags
	}
	if b.secured() {
		flags = slices.Concat([]string{"--strict-access"}, b.pki.flags("--tls", "--tls-client-ca", "lockstep"), b.pki.flags("--etcd", "--etcd-ca", "lockstep"),
			b.pki.flags("--branch", "--branch-ca", "lockstep"), flags)
	}
	listen := b.listen[r]
	for n := range r.GRPC {
		name := fmt.Sprintf("coordinator-%s-%d", r.Name, n)
		command := local.Coordinator(local.Addresses{HTTP: listen.HTTP[n], GRPC: listen.GRPC[n], Admin: listen.Admin[n]})
		command.Program, command.Ready = program, "http://"+r.Admin[n]+"/readyz"
		r.Coordinators = append(r.Coordinators, b.node(name, command.InRegion(r.Name, b.files[r][n]).With(b.storeFlags(r, n, name)...).With(flags...)))
	}
}

// storeFlags connect a region's nth coordinator to its etcd, its journal and its peer.
func (b *builder) storeFlags(r *Region, n int, name string) []string {
	if r.isSpread {
		return r.spreadFlags(n)
	}
	if len(r.Etcd) > 0 {
		var links []*netproxy.Link
		etcd := b.via(&links, name+"/etcd", listening(r.Etcd)...)
		r.EtcdLinks, r.Journal = append(r.EtcdLinks, links), cmp.Or(r.Journal, b.cfg.Journal)
		return []string{"--etcd-endpoints", strings.Join(etcd, ","), "--journal-url", r.Journal, "--advertise-grpc", b.via(&r.PeerLinks, name+"/grpc", b.listen[r].GRPC[n])[0]}
	}
	dir := b.dataDir(r, Coordinator, name)
	if r.Journal != "" {
		return append([]string{"--embedded", "--data-dir", dir}, journalFlags(r.Journals())...)
	}
	r.Journal = "sqlite:" + filepath.Join(dir, "journal.db")
	return []string{"--embedded", "--data-dir", dir}
}
