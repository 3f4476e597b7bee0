package main

import (
	"net/url"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file turns the addresses of a regions file into commands to paste.

// mayBear refuses a regions file by which a token would be sent where everybody on the way could read it. It does so before anything
// is asked: a region that is not asked would look like one that is lost.
func (c *contextFile) mayBear(e *env, f *topology.File) error {
	if e.getenv("LOCKSTEP_TOKEN") == "" {
		return nil
	}
	for _, region := range f.Names() {
		for _, base := range f.Regions[region].Admin {
			u, err := url.Parse(base)
			if err != nil || u.Scheme == "https" {
				continue // topology has refused what is no URL
			}
			if err := inTheClear(e, "regions."+region+".admin", u.Host, "serve TLS there and write https://", c.TokenInTheClear); err != nil {
				return err
			}
		}
	}
	return nil
}

// firstAdmin is the first admin address of a region, for a person to ask.
func (o *opened) firstAdmin(region string) string {
	if all := o.File.Regions[region].Admin; len(all) > 0 {
		return all[0]
	}
	return "http://" + region
}

// target is a region's first coordinator, for commands to paste that ask a single one.
func (c *contextFile) target(o *opened, region string) *target {
	scheme, host, _ := strings.Cut(o.firstAdmin(region), "://")
	if scheme != "https" {
		return &target{AdminAddr: host, TokenInTheClear: c.TokenInTheClear}
	}
	return &target{AdminAddr: host, TLS: o.File.AdminCa == "" && o.File.AdminCert == "", Ca: o.File.AdminCa, Cert: o.File.AdminCert, Key: o.File.AdminKey}
}

// readyz is a command to paste that asks a region's first coordinator whether it is ready.
func (o *opened) readyz(region string) string {
	return curl(o.firstAdmin(region)+"/readyz", o.File.AdminCa, o.File.AdminCert, o.File.AdminKey)
}

// probing is a command to paste that asks a participant what it can do.
func (o *opened) probing(endpoint string) string {
	return curl(strings.TrimSuffix(endpoint, "/")+protocol.Probe, o.File.BranchCa, o.File.BranchCert, o.File.BranchKey)
}

// curl asks an address as this tool does.
func curl(address, ca, cert, key string) string {
	out := "curl "
	if strings.HasPrefix(address, "https:") {
		for _, f := range [][2]string{{"cacert", ca}, {"cert", cert}, {"key", key}} {
			if f[1] != "" {
				out += flagOf(f[0], f[1]) + " "
			}
		}
	}
	return out + shellQuote(address)
}
