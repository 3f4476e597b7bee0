package dtmconfig

import (
	"fmt"
	"net/url"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/region/topology"
)

// JoinRegion makes the coordinator part of a region of a deployment that survives a region.
// If the regions file lists one coordinator for the region, it takes that one's addresses, because the other regions call it there.
func (r *Result) JoinRegion(regionsFile, name string) error {
	path, err := filepath.Abs(regionsFile)
	if err != nil {
		return fmt.Errorf("find the regions file: %w", err)
	}
	file, err := topology.Load(path)
	if err != nil {
		return err
	}
	region, isListed := file.Regions[name]
	if !isListed {
		return fmt.Errorf("%s has no region %q, only %v", regionsFile, name, file.Names())
	}
	r.Settings["survive"], r.Settings["region"], r.Settings["regions-file"] = "region", name, path
	if len(region.Grpc) != 1 || len(region.Admin) != 1 {
		r.Skipped = append(r.Skipped, fmt.Sprintf("the coordinators of %s: set grpc-addr and admin-addr to each one's entries in the regions file, "+
			"and replace embedded and data-dir with their shared etcd-endpoints and journal-url", name))
		return nil
	}
	admin, err := url.Parse(region.Admin[0])
	if err != nil {
		return fmt.Errorf("the admin address of %s: %w", name, err)
	}
	if converted, isSet := r.Settings["grpc-addr"]; isSet && converted != region.Grpc[0] {
		r.Skipped = append(r.Skipped, fmt.Sprintf(`"GrpcPort": the regions file has %s for this region`, region.Grpc[0]))
	}
	r.Settings["grpc-addr"], r.Settings["admin-addr"] = region.Grpc[0], admin.Host
	return nil
}
