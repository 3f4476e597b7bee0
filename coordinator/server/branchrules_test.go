package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestOnlyListedTenantsUseAParticipant(t *testing.T) {
	t.Parallel()
	flags, ca, tokens := securedFlags(t)
	flags, url := append(flags, shopTenant), agreeable(t)
	regions, arb := regionPair(t, flags...)
	for _, tenants := range [][]string{{"shop"}, nil} { // An older release rewrites the registration without its tenants.
		row, err := arb.Get(t.Context(), "participant", "pay")
		if err == nil {
			err = registry.Set(t.Context(), arb, registry.Participant{Name: "pay", Rev: row.Rev, Tenants: tenants, Format: 1 - len(tenants),
				Placement: registry.Replicated, Endpoints: map[string]string{"east": url, "west": url}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range regions {
		eventually(t, "the second registration is known", func() bool {
			table := p.regions.place.Registry().Table()
			return table != nil && table.Named("pay") != nil && table.Named("pay").Format == 1
		})
	}
	single := serve(t, append(flags, "--participant-tenants="+url+"=shop")...)
	for p, base := range map[*process]string{regions["east"]: "lockstep://pay", regions["west"]: url, single: url} {
		c := jsonCaller{t, web(t, ca.client()), "https://" + p.addr.HTTP, tokens["shop-1"]}
		for _, tag := range []string{tagOf(0), tagOf(1)} { // One of them is forwarded.
			c.want("Execute", fmt.Sprintf(`{"gid":"{%s}%s","branches":[%s]}`, tag, p.cfg.Region, branchAt(base, "{}")), 200, `"shop-1"`)
		}
		for _, c.token = range []string{tokens["stranger"], tokens["operator"]} {
			c.want("Execute", executing(branchAt(base, "{}")), 403, "may not use the participant")
			for _, request := range [][2]string{
				{"submit", `"trans_type":"saga","steps":[{"compensate":"URL"}],"payloads":[""]`},
				{"prepare", `"trans_type":"msg","query_prepared":"URL","steps":[{"action":"http://127.0.0.1:1/"}],"payloads":[""]`},
				{"registerBranch", `"trans_type":"tcc","branch_id":"1","confirm":"URL","cancel":"URL"`},
			} {
				code, _, body := ask(t, c.client, "POST", c.base+"/api/dtmsvr/"+request[0], c.token, `{"gid":"g",`+strings.ReplaceAll(request[1], "URL", base+"/x")+`}`)
				if code != http.StatusBadRequest || !strings.Contains(body, "may not use the participant") {
					t.Errorf("%s: %d %s", request, code, body)
				}
			}
		}
		if !strings.Contains(p.log.String(), "use a participant") {
			t.Error("the refusals are not audited")
		}
	}
	accounts := apipb.NewAccountsClient(regions["east"].connect(ca.client()))
	for caller, want := range map[string]codes.Code{"shop-2": codes.OK, "stranger": codes.PermissionDenied} {
		if _, err := accounts.Read(bearing(t.Context(), tokens[caller]), &apipb.ReadRequest{Participant: "pay"}); status.Code(err) != want {
			t.Errorf("%s reads accounts: %v", caller, err)
		}
	}
}
