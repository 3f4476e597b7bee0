package engine

const (
	firstReloadPauseMillis = 1000
	maxReloadPauseMillis   = 3_600_000
)

// reloadBackoff spaces the reloads that stale answers cause in one slot. A reload restarts all of the slot's calls, and it
// does not help if the epoch stays the same.
type reloadBackoff struct {
	epoch       uint64
	next, pause int64
}

func (b *reloadBackoff) allow(at int64, epoch uint64) bool {
	if epoch != b.epoch {
		*b = reloadBackoff{epoch: epoch}
	}
	if at < b.next {
		return false
	}
	b.pause = min(max(8*b.pause, firstReloadPauseMillis), maxReloadPauseMillis)
	b.next = at + b.pause
	return true
}
