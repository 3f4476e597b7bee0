// Package upgradetest checks that the current binaries finish work that the baseline release (commit 554ac7a) started,
// that the baseline still runs afterwards, and that the binaries refuse data of a newer format.
//
// The tests need the build tag "servers". LOCKSTEP_TEST_BASELINE_BIN and LOCKSTEP_TEST_BIN name the directories that hold
// lockstep and lockstep-participants of the baseline and of the current source.
package upgradetest
