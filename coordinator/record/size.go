package record

import "github.com/lockstep-tx/lockstep/coordinator/txn"

// ApproximateSize is within a factor of two of the size of a state's closed part before compression. It encodes nothing.
func ApproximateSize(s *txn.State) int {
	const entryOverhead, indexSize = 8, 2
	size := sizeHint(s)
	for _, entries := range []map[string]string{s.Opt.Headers, s.Labels} {
		for key, value := range entries {
			size += entryOverhead + len(key) + len(value)
		}
	}
	for i := range s.Branches {
		size += indexSize * len(s.Branches[i].After)
	}
	for i := range s.Steps {
		size += len(s.Steps[i].Branch) + len(s.Steps[i].Op)
	}
	return size
}

// ClosedSize returns the size of a state's closed part as it would be stored now. A global one counts uncompressed, because
// compression can be turned off before the arbiter gets it.
func ClosedSize(s *txn.State) (int, error) {
	closed, err := encodeClosed(s)
	if s.Phase.Decided() && s.Opt.Durability != txn.Global {
		closed, err = compress(closed, err)
	}
	return len(closed), err
}
