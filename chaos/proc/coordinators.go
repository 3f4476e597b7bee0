package proc

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
)

// planCoordinators returns the task that starts the coordinators of the ith region.
func (b *builder) planCoordinators(i int, r *Region) task {
	program, flags := "lockstep", slices.Concat(b.flags, b.currentFlags)
	if b.cfg.Previous != "" && i == 0 {
		program, flags = b.Before(program), b.flags
	}
	if b.secured() {
		flags = slices.Concat([]string{"--strict-access"}, b.pki.flags("--tls", "--tls-client-ca", "lockstep"), b.pki.flags("--etcd", "--etcd-ca", "lockstep"),
			b.pki.flags("--branch", "--branch-ca", "lockstep"), flags)
	}
	listen, names := b.listen[r], make([]string, len(r.GRPC))
	var commands [][]string
	for n := range names {
		names[n] = fmt.Sprintf("coordinator-%s-%d", r.Name, n)
		commands = append(commands, slices.Concat([]string{"serve", "--region", r.Name, "--regions-file", b.files[r][n],
			"--grpc-addr", listen.GRPC[n], "--admin-addr", listen.Admin[n], "--http-addr", listen.HTTP[n]}, b.storeFlags(r, n, names[n]), flags))
	}
	return func(ctx context.Context) error {
		for n, args := range commands {
			c, err := b.node(ctx, names[n], listen.GRPC[n], "http://"+r.Admin[n]+"/readyz", program, args...)
			if err != nil {
				return err
			}
			r.Coordinators = append(r.Coordinators, c)
		}
		return nil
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
