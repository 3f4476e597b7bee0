//go:build servers

package e2e

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestTheConsoleBeginsWithAVerdictAndKeepsItWhileItsServerHangs(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(1)
	defer l.wg.Wait()
	defer l.stop()
	b := newBrowser(t, newControlAPI(t, s.coord["west"]).base)
	b.see("Regions east and west serve all slots.", "The loss of a region would be survived.", "Nothing needs action")
	b.screenshot("verdict-healthy")

	order := func(button, effect string) {
		b.click(button)
		b.set("reason", "maintenance")
		b.click("Continue")
		b.see(effect, "Nothing was changed yet")
		b.screenshot("order")
		b.click("Continue")
		b.see("The order is recorded")
		b.click("Close")
	}
	order("Drain…", "The slots of east move to another region")
	b.see("Region west serves all slots.")
	order("Return…", "Region east rejoins if it is out")
	order("Turn automation off…", "a region's loss needs region failover")
	order("Turn automation on…", "fail back automatically")
	s.awaitProtected()

	freeze := func(process *os.Process) (thaw func()) {
		noError(t, process.Signal(syscall.SIGSTOP))
		return func() { noError(t, process.Signal(syscall.SIGCONT)) }
	}
	for _, cmd := range []*exec.Cmd{s.coord["east"].cmd, s.purse["east"].cmd, s.broker["east"].cmd, s.members[0].cmd} {
		defer freeze(cmd.Process)()
	}
	const failedOver = "Region west serves all slots. Region east is failed over."
	b.see(failedOver, "would NOT be survived", "Bring east back.", "does not answer: no answer in time")
	b.until(`scope.querySelectorAll("[aria-label='Needs action'] > .notice").length === 1`)
	b.screenshot("verdict-failed-over")
	runCLI(t, 0, "VERDICT: "+failedOver, "region", "status", "--context", s.file)

	defer freeze(s.coord["west"].cmd.Process)()
	b.see("The data below is out of date. It was loaded", failedOver)
	b.screenshot("verdict-hanging")
	b.click("Participants")
	b.see("The coordinator has not answered for")
	b.click("Overview")
	b.see("The data below is out of date. It was loaded", failedOver)
}
