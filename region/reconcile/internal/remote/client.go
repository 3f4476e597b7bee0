// Package remote sends the requests of scans and repairs to regions and participants.
package remote

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Asker asks a region's coordinators.
type Asker interface {
	Get(ctx context.Context, region, path string) ([]byte, error)
	Post(ctx context.Context, region, path string, body []byte) ([]byte, error)
}

// Client reaches the regions and their participants. reconcile.Reconciler documents its fields.
type Client struct {
	Ask      Asker
	HTTP     *http.Client
	Regions  []string
	Table    *registry.Table
	Excluded []string

	// distances has the network's delay to each region and to each participant's host. It may be nil.
	distances map[string]time.Duration
	// silence is nil unless the distances were measured.
	silence *silence
	// byIndex has all regions, if some are left out.
	byIndex, removed []string
}

// Meter counts the bytes of requests, and the time that they spend in the network. A request's Meter may be nil.
type Meter interface {
	Charge(bytes int, waited time.Duration)
}

// IsRemoved reports whether a region has left the deployment.
func (c *Client) IsRemoved(region string) bool { return slices.Contains(c.removed, region) }

// LeaveOut has regions not asked any more, for they are lost for good: without it all that they should answer waits for them.
func (c *Client) LeaveOut(regions ...string) error {
	for _, name := range regions {
		if !slices.Contains(c.Regions, name) {
			return fmt.Errorf("region %q is none of %s", name, strings.Join(c.Regions, ", "))
		}
	}
	if c.byIndex == nil {
		c.byIndex = c.Regions
	}
	c.Regions = slices.DeleteFunc(slices.Clone(c.Regions), func(name string) bool { return slices.Contains(regions, name) })
	if len(c.Regions) == 0 {
		return fmt.Errorf("no region is left to ask")
	}
	return nil
}

// LeftOut are the regions that are not asked.
func (c *Client) LeftOut() (out []string) {
	for _, name := range c.byIndex {
		if !slices.Contains(c.Regions, name) && !slices.Contains(c.removed, name) {
			out = append(out, name)
		}
	}
	return out
}

func (c *Client) RegionName(index int) string {
	all := c.Regions
	if c.byIndex != nil {
		all = c.byIndex
	}
	if index < 1 || index > len(all) {
		return ""
	}
	return all[index-1]
}

// Participants of a region that can be asked, with their endpoints there.
func (c *Client) Participants(region string) map[string]string {
	out := map[string]string{}
	for _, p := range c.Table.Databases() {
		if e := p.Endpoints[region]; p.Can != nil && p.Can.Apply && strings.HasPrefix(e, "http") && !slices.Contains(c.Excluded, p.Name) {
			out[p.Name] = strings.TrimSuffix(e, "/")
		}
	}
	return out
}

// Inspectable returns the endpoints of all participants whose branches can be compared with decisions in a region.
func (c *Client) Inspectable(region string) map[string]string {
	out := c.Participants(region)
	for _, p := range c.Table.Databases() {
		if BarrierOnly(&p, region) && !slices.Contains(c.Excluded, p.Name) {
			out[p.Name] = strings.TrimSuffix(p.Endpoints[region], "/")
		}
	}
	return out
}

// DropRemoved stops asking regions that have left the deployment. Unlike LeaveOut, it does not make a scan incomplete.
func (c *Client) DropRemoved(regions []string) {
	if len(regions) == 0 {
		return
	}
	c.byIndex, c.removed = c.Regions, regions
	c.Regions = slices.DeleteFunc(slices.Clone(c.Regions), func(name string) bool { return slices.Contains(regions, name) })
}

// IsReplicated reports whether every region must have the postings of a database.
func (c *Client) IsReplicated(database string) bool {
	p := c.Table.Named(database)
	return len(c.Regions) > 1 && p != nil && p.EffectivePlacement() == registry.Replicated
}

// Places are all participants that can be asked.
func (c *Client) Places() (out []messages.Place) {
	for _, region := range c.Regions {
		for _, name := range slices.Sorted(maps.Keys(c.Participants(region))) {
			out = append(out, messages.Place{Region: region, Participant: name})
		}
	}
	return out
}

// BarrierOnly reports whether a participant is declared shared or pinned and exposes its barrier rows in a region.
func BarrierOnly(p *registry.Participant, region string) bool {
	return (p.Placement == registry.Shared || p.Placement == registry.Pinned) && p.Can != nil && p.Can.Tries && strings.HasPrefix(p.Endpoints[region], "http")
}
