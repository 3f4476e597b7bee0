package main

import "runtime/debug"

func init() {
	if module := installedModule(); module != nil && version == "dev" {
		version = module.Version
	}
}

// installedModule returns the module that go install downloaded to build this program, or nil for a build from a checkout.
func installedModule() *debug.Module {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Sum != "" {
		return &info.Main
	}
	return nil
}
