package main

import (
	"fmt"
	"io"
	"runtime/debug"
)

// version is set by the build, or else by go install.
var version = "dev"

func init() {
	// Only a downloaded module has a checksum.
	if info, ok := debug.ReadBuildInfo(); ok && version == "dev" && info.Main.Sum != "" {
		version = info.Main.Version
	}
}

type versionCmd struct{}

func (versionCmd) Run(out io.Writer) error {
	_, err := fmt.Fprintln(out, version)
	return err
}
