package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
)

// The garbage collector trades memory for CPU time while the heap is small. The limit leaves room for the program's code within 1 GB.
const (
	maxGCPercent  = 300
	minGCPercent  = 25
	gcTargetBytes = 270 << 20
	gcMemoryBytes = 850 << 20
)

// tuneCollector applies the coordinator's defaults for the runtime settings that the operator has not set.
func tuneCollector(ctx context.Context) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(maxGCPercent)
		followLiveHeap(ctx)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(memoryLimitFor(os.Getenv("LOCKSTEP_CONTAINER_MEMORY")))
	}
}

// memoryLimitFor scales gcMemoryBytes from 1 GiB to the container's limit in bytes, which the Helm chart supplies.
func memoryLimitFor(container string) int64 {
	if bytes, err := strconv.ParseInt(container, 10, 64); err == nil && bytes >= 1<<20 {
		return (bytes >> 20) * (gcMemoryBytes >> 10)
	}
	return gcMemoryBytes
}

// followLiveHeap sets GOGC after every collection, until ctx ends.
func followLiveHeap(ctx context.Context) {
	runtime.AddCleanup(new(*byte), func(ctx context.Context) {
		if ctx.Err() != nil {
			return
		}
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		debug.SetGCPercent(gcPercentFor(live[0].Value.Uint64()))
		followLiveHeap(ctx)
	}, ctx)
}

// gcPercentFor lets the heap grow to gcTargetBytes. A large live heap, as with 100,000 waiting sagas, is therefore collected often.
func gcPercentFor(liveBytes uint64) int {
	return int(min(max(100*gcTargetBytes/max(liveBytes, 1), 100+minGCPercent), 100+maxGCPercent)) - 100
}

// reconMemoryBytes keeps garbage from taking a recon command over 512 MB. The statement limits bound its live data.
const reconMemoryBytes = 400 << 20

func limitReconMemory(args []string) {
	if len(args) > 0 && args[0] == "recon" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(reconMemoryBytes)
	}
}
