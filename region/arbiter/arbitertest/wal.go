package arbitertest

import (
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

// Each etcd member allocates two log segments of 64 MB when it starts, which is slow on a file system in memory.
func init() {
	if testing.Testing() {
		wal.SegmentSizeBytes = 2 << 20
	}
}
