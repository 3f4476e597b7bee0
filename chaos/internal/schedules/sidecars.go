package schedules

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// This file adds participants beside the payment service. They use SQLite, and keep running when their region is killed.

// startSidecars starts and registers a participant. It returns its sidecar in each region.
func (p *player) startSidecars(ctx context.Context, participant string) ([]*proc.Node, error) {
	addrs, err := local.FreeAddrs(p.Regions)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(p.Dir, participant+".yaml")
	if err := os.WriteFile(file, []byte(proc.WalletFile), 0o600); err != nil {
		return nil, err
	}
	var sidecars []*proc.Node
	var endpoints []string
	for i, region := range p.d.All() {
		node := p.d.Node(participant+"-"+region.Name, local.Participants("sidecar", p.sidecarDatabase(participant, region.Name), addrs[i]).
			With("--config", file, "--create-tables", "--participant", participant, "--coordinator", region.GRPC[0]))
		p.closers = append(p.closers, node.Close)
		if err := node.Start(ctx); err != nil {
			return nil, fmt.Errorf("start %s: %w", node.Name, err)
		}
		sidecars = append(sidecars, node)
		endpoints = append(endpoints, fmt.Sprintf("%s=http://%s", region.Name, addrs[i]))
	}
	return sidecars, p.command(ctx, "participant", "set", participant, "--placement", "replicated", "--account-field", "account", "--endpoint", strings.Join(endpoints, ","))
}

func (p *player) sidecarDatabase(participant, region string) string {
	return "sqlite:" + filepath.Join(p.Dir, participant+"-"+region+".db")
}
