package slot

import "fmt"

// MaxShards limits the stores over which the slots can be spread.
const MaxShards = 256

// ShardOf returns which of count stores keeps slot n. Each store keeps one contiguous range.
// Stored data depends on this function, so it must never change.
func ShardOf(n, count int) int { return n * count / Count }

// ShardRange returns the first and last slot of one of count stores.
func ShardRange(shard, count int) (first, last int) {
	start := func(shard int) int { return (shard*Count + count - 1) / count }
	return start(shard), start(shard+1) - 1
}

// DatabasesPath is the route under which a participant with several databases serves each of them.
const DatabasesPath = "/lockstep/databases/"

// DatabasePath returns the base path of one of a participant's databases. It includes the count, so that a participant
// rejects a caller that assumes another assignment.
func DatabasePath(shard, count int) string {
	return fmt.Sprintf("%s%d-of-%d", DatabasesPath, shard, count)
}
