package payments

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

func withList(when, entry string) string {
	return fmt.Sprintf(`{%s,"lists":{"x":[%q]},"risk":[{"name":"r","when":%q,"action":"deny"}]}`, baseSettings, entry, when)
}

func TestAListEntryThatWouldFailItsRuleIsRefused(t *testing.T) {
	f := newFixture(t)
	const networks = "client_ip != '' && lists.x.exists(n, cidr(n).containsIP(client_ip))"
	for _, c := range []struct{ when, bad, good string }{
		{networks, "192.0.2.7", "192.0.2.7/32"},
		{"client_ip != '' && lists.x.exists(n, n == client_ip || cidr(n).containsIP(client_ip))", "192.0.2.7", "2001:db8::/32"},
		{"client_ip != '' && lists.x.filter(n, ip(n) == ip(client_ip)).size() > 0", "192.0.2.0/24", "192.0.2.7"},
		{"lists.x.all(n, cidr('10.0.0.0/8').containsIP(n))", "ten", "10.0.0.1"},
		{"lists.x.exists(p, payer.matches(p))", "(bot", "^bot"},
		{"lists.x.exists(n, amount == int(n))", "9.99", "999"},
	} {
		f.operator("PUT /settings", withList(c.when, c.bad), 400, c.bad)
		f.operator("PUT /settings", withList(c.when, c.good), 200, "")
		f.operator("PATCH /settings", fmt.Sprintf(`{"lists":{"x":[%q,%q]}}`, c.good, c.bad), 400, c.bad)
	}
	f.operator("PUT /settings", withList("client_ip != '' && lists.x.exists(n, isCIDR(n) ? cidr(n).containsIP(client_ip) : n == client_ip)", "192.0.2.7"), 200, "")
	_, err := settings.Parse(withList(networks, "192.0.2.7")) // Settings that an older release stored stay readable.
	must(t, err)
}
