package discovery

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for address, want := range map[string]Target{
		"pay:80":                             {Hosts: "pay:80"},
		"grpcs://[::1]:80":                   {Hosts: "[::1]:80", TLS: true},
		"dns:///pay:80":                      {Hosts: "pay:80", Balanced: true},
		"k8s://prod/pay:80":                  {Hosts: "pay.prod.svc:80", Balanced: true},
		"k8s:///pay:80":                      {Hosts: "pay.default.svc:80", Balanced: true},
		"direct:///a:1,b:2":                  {Kind: Direct, Hosts: "a:1,b:2"},
		"etcd://a:1,b:2/team/pay.rpc":        {Kind: Etcd, Hosts: "a:1,b:2", Name: "team/pay.rpc"},
		"etcd:///a:1,b:2?key=%2Fpay":         {Kind: Etcd, Hosts: "a:1,b:2", Name: "/pay"},
		"discov://u:p%40@a:1/pay":            {Kind: Etcd, Hosts: "a:1", Name: "pay", user: "u", password: "p@"},
		"consul://a:1/pay?wait=14s&token=t1": {Kind: Consul, Hosts: "a:1", Name: "pay", token: "t1"},
		"discovery://localhost:2379/pay":     {Kind: Kratos, Name: "pay"},
	} {
		if got, method, err := Parse(address + "/p.S/M"); got != want || method != "/p.S/M" || err != nil {
			t.Errorf("%s: %+v %q %v", address, got, method, err)
		}
	}
}

func TestParseNamesTheCause(t *testing.T) {
	for address, cause := range map[string]string{
		"nacos://u:secret@a:1/pay/p.S/M": "not supported", "k8s://prod/pay/p.S/M": "port", "etcd://a:1/p.S/M": "no service", "direct:///a:1,/p.S/M": "host:port",
		"dns://a:53/pay:1/p.S/M": "DNS server", "etcd://u:secret%@a:1/k/p.S/M": "percent", "direct://": "Method", "grpcs://direct:///a:1/p.S/M": "Method",
	} {
		if _, _, err := Parse(address); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %q", address, err, cause)
		}
	}
}
