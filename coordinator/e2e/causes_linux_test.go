package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// withoutDescriptors lets a process open no more files.
func withoutDescriptors(t *testing.T, pid int) (restore func()) {
	var before unix.Rlimit
	noError(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &before))
	noError(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: before.Max}, nil))
	return func() { noError(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &before, nil)) }
}

func TestStatusSaysWhyAProcessGivesNoAnswer(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	east, wallet := d.coord["east"], d.purse["east"].cmd.Process
	// Status opens the connection on which the wallet can answer afterwards.
	d.awaitOutput("region status", true, "east: coordinator "+east.addr.Admin+" up, etcd up, journal up, kafka up, participant wallet up")
	restore := withoutDescriptors(t, wallet.Pid)
	d.awaitOutput("region status", true, "wallet in east is failing: its process has run out of file descriptors")
	restore()
	sendSignal(t, wallet, unix.SIGSTOP)
	d.awaitOutput("region status", true, "wallet in east is failing: its process at")
	sendSignal(t, wallet, unix.SIGCONT)

	east.kill()
	broken := east.on(t.TempDir())
	broken.args = append(broken.args, "--journal-url", "postgres://owner:secret@"+freeAddrs(t, 1)[0]+"/journal")
	<-broken.launch(filepath.Join(t.TempDir(), "addr.json"))
	if out := runCLI(t, 0, "its start has failed: journal-url", "region", "status", "--context", d.file); strings.Contains(out, "secret") {
		t.Errorf("status shows the password:\n%s", out)
	}

	east.restart()
	withoutDescriptors(t, east.cmd.Process.Pid)
	d.awaitOutput("region status", true, "ago that its process has run out of file descriptors")
}
