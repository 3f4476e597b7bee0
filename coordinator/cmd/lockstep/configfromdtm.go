package main

import (
	"errors"
	"fmt"
	"os"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/dtmconfig"
)

const fromDTMHeader = `# Converted from DTM's configuration file. DTM's environment variables were not read.
# This runs one coordinator. For several, replace embedded and data-dir with etcd-endpoints and journal-url.
# DTM listens on all interfaces. Lockstep listens on loopback until you set http-addr and grpc-addr, with TLS or insecure.
`

const singleRegionHint = "# To survive the loss of a region, convert it again for each one with --regions-file and --region.\n"

type configFromDTMCmd struct {
	File        string `arg:"" help:"DTM's conf.yml."`
	RegionsFile string `help:"Write the configuration of one region of this file, with survive: region. Requires --region." placeholder:"FILE" and:"region"`
	Region      string `help:"The region that the coordinator belongs to." placeholder:"NAME" and:"region"`
}

// Run prints the converted file, and lists the keys without an equivalent on standard error.
func (c *configFromDTMCmd) Run(e *env) error {
	file, err := os.Open(c.File)
	if err != nil {
		return err
	}
	result, err := dtmconfig.Convert(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("cannot convert %s: %w", c.File, err)
	}
	header := fromDTMHeader + singleRegionHint
	if c.Region != "" {
		header = fromDTMHeader
		if err := result.JoinRegion(c.RegionsFile, c.Region); err != nil {
			return err
		}
	}
	settings, err := yaml.Marshal(result.Settings)
	if err != nil {
		return err
	}
	for _, line := range result.Skipped {
		if _, err := fmt.Fprintln(e.err, "no equivalent for", line); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(e.out, "%s%s", header, settings)
	return err
}
