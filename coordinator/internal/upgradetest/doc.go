// Package upgradetest checks that the current binaries finish work that each past release started, that the past release
// still runs afterwards, and that the binaries refuse data of a newer format.
//
// The tests need the build tag "servers". LOCKSTEP_TEST_BIN names the directory with the current binaries (make test-programs).
// LOCKSTEP_TEST_RELEASE_BINS lists the directories of the past releases, as printed by the releases command of
// deploy/dev/internal/gates.
package upgradetest
