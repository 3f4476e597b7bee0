package main

import (
	"os"
	"runtime/debug"
)

// The garbage collector trades memory for CPU time until the process nears the limit, which leaves room for its code within 1 GB.
const (
	gcPercent     = 300
	gcMemoryBytes = 850 << 20
)

// tuneCollector applies the coordinator's defaults for the runtime settings that the operator has not set.
func tuneCollector() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(gcMemoryBytes)
	}
}

// reconMemoryBytes keeps garbage from taking a recon command over 512 MB. The statement limits bound its live data.
const reconMemoryBytes = 400 << 20

func limitReconMemory(args []string) {
	if len(args) > 0 && args[0] == "recon" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(reconMemoryBytes)
	}
}
