package registry

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// accountIn gives an account of a slot that the region owns.
func accountIn(m *slot.Map, region string) string {
	for i := 0; ; i++ {
		if a := "acct" + string(rune('a'+i%26)) + strings.Repeat("x", i/26); m[slot.Of(a)].Region == region {
			return a
		}
	}
}

func owners() *slot.Map {
	m := &slot.Map{}
	for n := range m {
		m[n] = slot.Owner{Region: []string{"east", "west"}[n%2], Epoch: slot.Initial(1 + n%2), Status: slot.Active}
	}
	return m
}

func TestABranchGoesToTheEndpointInTheHomeOfItsAccount(t *testing.T) {
	m := owners()
	table := NewTable([]Participant{
		{Name: "ledger", Endpoints: map[string]string{"east": "http://e:1/l", "west": "http://w:1/l/"}, AccountField: "who.id"},
		{Name: "bank", Endpoints: map[string]string{"east": "http://e:1/l/bank"}},
		{Name: "grpc", Endpoints: map[string]string{"east": "e:2", "west": "w:2"}},
	})
	east, west := accountIn(m, "east"), accountIn(m, "west")
	for _, tc := range []struct {
		name, url, account, payload string
		want                        string
		account2                    string // whose slot is expected; "" for the transaction's
		err                         bool
	}{
		{name: "by name", url: "lockstep://ledger/pay/confirm", account: west, want: "http://w:1/l/pay/confirm", account2: west},
		{name: "by DTM's absolute URL", url: "http://e:1/l/pay/confirm", account: west, want: "http://w:1/l/pay/confirm", account2: west},
		{name: "the other way round", url: "http://w:1/l/pay?x=1", account: east, want: "http://e:1/l/pay?x=1", account2: east},
		{name: "account in the query", url: "http://e:1/l/pay?account=" + west, want: "http://w:1/l/pay?account=" + west, account2: west},
		{name: "account in the payload", url: "http://e:1/l/pay", payload: `{"who":{"id":"` + west + `"}}`, want: "http://w:1/l/pay", account2: west},
		{name: "the branch's own word counts more", url: "http://e:1/l/pay?account=" + west, account: east, want: "http://e:1/l/pay?account=" + west, account2: east},
		{name: "no account: the transaction's slot", url: "lockstep://ledger/pay", want: "http://e:1/l/pay"},
		{name: "the longest prefix", url: "http://e:1/l/bank/in", account: east, want: "http://e:1/l/bank/in", account2: east},
		{name: "no endpoint in the home, by URL: as it stands", url: "http://e:1/l/bank/in", account: west, want: "http://e:1/l/bank/in", account2: west},
		{name: "no endpoint in the home, by name", url: "lockstep://bank/in", account: west, err: true},
		{name: "no such name", url: "lockstep://nobody/in", err: true},
		{name: "a prefix ends at a slash", url: "http://e:1/lost", want: "http://e:1/lost"},
		{name: "gRPC", url: "e:2/pkg.Service/Confirm", account: west, want: "w:2/pkg.Service/Confirm", account2: west},
		{name: "unregistered", url: "http://other/pay", account: west, want: "http://other/pay", account2: west},
		{name: "a payload that is no JSON", url: "http://e:1/l/pay", payload: `<xml>`, want: "http://e:1/l/pay"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const txSlot = 4 // east's
			got, err := table.Resolve(tc.url, tc.account, []byte(tc.payload), txSlot, m)
			if tc.err {
				if !errors.Is(err, ErrNowhere) {
					t.Fatalf("%+v, %v", got, err)
				}
				return
			}
			n := txSlot
			if tc.account2 != "" {
				n = slot.Of(tc.account2)
			}
			if err != nil || got.URL != tc.want || got.Slot != n || got.Epoch != m[n].Epoch || got.Region != m[n].Region {
				t.Fatalf("%+v, %v; want %s in slot %d", got, err, tc.want, n)
			}
		})
	}
}

// TestAFormerBaseIsStillTheParticipants: records in flight, journals and clients name an endpoint long after it has changed.
func TestAFormerBaseIsStillTheParticipants(t *testing.T) {
	m := owners()
	wallet := Participant{Name: "wallet", Endpoints: map[string]string{"east": "http://a:1/", "west": "http://w:1"}}
	wallet = wallet.At(map[string]string{"east": "http://b:1", "west": "http://w:1"})
	wallet = wallet.At(map[string]string{"east": "http://c:1", "west": "http://w:1"})
	shop := Participant{Name: "shop", Endpoints: map[string]string{"east": "http://s:1"}}.At(map[string]string{"east": "http://s:2"})
	bank := Participant{Name: "bank", Endpoints: map[string]string{"east": "http://b:1"}} // where the wallets were once
	table := NewTable([]Participant{wallet, shop, bank})
	east, west := accountIn(m, "east"), accountIn(m, "west")
	for _, c := range []struct{ url, account, want string }{
		{"http://a:1/pay/confirm", east, "http://c:1/pay/confirm"},
		{"http://a:1/pay/confirm", west, "http://w:1/pay/confirm"},
		{"http://b:1/pay/confirm", east, "http://b:1/pay/confirm"},
		{"http://s:1/buy", east, "http://s:2/buy"},
		{"http://s:1/buy", west, ""}, // nobody is there, and it has no endpoint in the home
	} {
		got, err := table.Resolve(c.url, c.account, nil, 4, m)
		if got.URL != c.want || (c.want == "") != errors.Is(err, ErrNowhere) {
			t.Errorf("%s of %s: %q, %v; want %q", c.url, c.account, got.URL, err, c.want)
		}
	}
	if !table.Mentions([]byte("http://a:1/pay")) {
		t.Error("a record with a former base is passed over")
	}
	for endpoint, want := range map[string]string{"http://a:1": "wallet", "http://a:1/": "wallet", "http://b:1": "", "http://c:1": "", "http://a:1/x": "", "http://new:1": ""} {
		if p := table.Formerly(endpoint); (p != nil) != (want != "") || p != nil && p.Name != want {
			t.Errorf("%s was %+v's, want %q", endpoint, p, want)
		}
	}
	if back := wallet.At(map[string]string{"east": "http://a:1", "west": "http://w:1"}); strings.Join(back.Former, " ") != "http://b:1 http://c:1" {
		t.Errorf("back where it was, it has been at %v", back.Former)
	}
}

// TestACorrectedPathIsNoFormerPlace: a participant that was registered with a wrong path was never there, and what names its services whole goes
// where it says.
func TestACorrectedPathIsNoFormerPlace(t *testing.T) {
	m := owners()
	east := accountIn(m, "east")
	wrong := map[string]string{"east": "http://w:1/wallet"}
	wallet := Participant{Name: "wallet", Endpoints: wrong}.At(map[string]string{"east": "http://w:1"})
	stored := Participant{Name: "wallet", Endpoints: wallet.Endpoints, Former: []string{"http://w:1/wallet"}} // by an earlier version
	for _, p := range []Participant{wallet, stored} {
		if got, err := NewTable([]Participant{p}).Resolve("http://w:1/wallet/pay/confirm", east, nil, 4, m); err != nil || got.URL != "http://w:1/wallet/pay/confirm" {
			t.Errorf("%q, %v", got.URL, err)
		}
	}
	deeper := Participant{Name: "wallet", Endpoints: map[string]string{"east": "http://w:1"}}.At(wrong)
	if got, err := NewTable([]Participant{deeper}).Resolve("http://w:1/other/pay", east, nil, 4, m); err != nil || got.URL != "http://w:1/other/pay" {
		t.Errorf("another service of the host: %q, %v", got.URL, err)
	}
}

func TestARecordMentionsWhomItsURLsBelongTo(t *testing.T) {
	table := NewTable([]Participant{{Name: "ledger", Endpoints: map[string]string{"east": "http://e:1/l", "west": "http://w:1/l/"}}})
	for url, want := range map[string]bool{
		"http://e:1/l/pay": true, "http://w:1/l/pay": true, "http://w:1/l": true, "lockstep://ledger/pay": true, "lockstep://not-yet/pay": true,
		"http://other/pay": false, "http://e:1/": false,
	} {
		if got := table.Mentions([]byte("\x00\x12" + url + "\x1a")); got != want {
			t.Errorf("%s: %v", url, got)
		}
		if p, _ := table.Split(url); p != nil && !want {
			t.Errorf("%s belongs to %s", url, p.Name)
		}
	}
}

func TestABadParticipantIsRefusedWithTheField(t *testing.T) {
	for field, p := range map[string]Participant{
		"name":                {Name: "Ledger!", Endpoints: map[string]string{"east": "http://e:1"}},
		"endpoints: none":     {Name: "a"},
		"no region \"north\"": {Name: "a", Endpoints: map[string]string{"north": "http://n:1"}},
		"not a base":          {Name: "a", Endpoints: map[string]string{"east": "http://"}},
		"account-field":       {Name: "a", Endpoints: map[string]string{"east": "e:1"}, AccountField: "a b"},
	} {
		if err := p.Check([]string{"east", "west"}); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%+v: %v, want %q", p, err, field)
		}
	}
	good := Participant{Name: "a", Endpoints: map[string]string{"east": "e:1", "west": "https://w/x"}}
	if err := good.Check([]string{"east", "west"}); err != nil {
		t.Error(err)
	}
}
