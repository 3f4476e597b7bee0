package slot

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
