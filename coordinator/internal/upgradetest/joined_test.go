//go:build servers

package upgradetest

import (
	"slices"
	"testing"
)

// adoptJoinedService follows docs/older-services.md with the data of both older services.
func adoptJoinedService(t *testing.T, current release, payments *paymentService, g *gateway) {
	var joined [2]*service
	for i := range joined {
		joined[i] = &service{ready: payments.services[i].ready, argv: append([]string{"lockstep-participants", "payments"}, payments.services[i].argv[3:]...)}
		for _, arg := range g.services[i].argv[2:] {
			if slices.Contains([]string{"--listen", "--db", "--barrier-schema"}, arg) {
				arg = "--gateway" + arg[1:]
			}
			joined[i].argv = append(joined[i].argv, arg)
		}
	}
	t.Log("current release: west runs the joined service beside east's older ones")
	kill(g.services[inWest])
	current.start(t, joined[inWest], payments.services[inEast])
	g.work(t, "west-joined")
	payments.work(t, "west-joined")

	t.Log("current release: both regions switch, and no earlier balance income reaches a book")
	kill(g.services[inEast], payments.services[inEast])
	current.start(t, joined[inEast])
	for name, want := range map[string]string{"gateway": "data format: 2", "payments": "data format: 4"} {
		wantText(t, current.run(t, 0, g.d.command("participant", "set", name, "--upgrade-format")...), want)
	}
	g.work(t, "joined")
	g.check(t)
	payments.check(t)
	current.run(t, 0, g.d.command("drift", "verify")...)
	kill(joined[:]...)
	for _, older := range []*service{g.services[inEast], payments.services[inEast]} {
		wantText(t, current.run(t, 1, older.argv...), "belongs to lockstep-participants payments")
	}
}
