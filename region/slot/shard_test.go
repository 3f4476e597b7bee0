package slot_test

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestShardRangesCoverEachSlotOnce(t *testing.T) {
	if first, last := slot.ShardRange(1, 3); first != 342 || last != 682 {
		t.Fatalf("the second of three shards has slots %d-%d, but stored data expects 342-682", first, last)
	}
	for count := 1; count <= slot.MaxShards; count++ {
		next := 0
		for shard := range count {
			first, last := slot.ShardRange(shard, count)
			if first != next || last < first || slot.ShardOf(first, count) != shard || slot.ShardOf(last, count) != shard {
				t.Fatalf("shard %d of %d has slots %d-%d after slot %d", shard, count, first, last, next-1)
			}
			next = last + 1
		}
		if next != slot.Count {
			t.Fatalf("%d shards cover %d slots", count, next)
		}
	}
}
