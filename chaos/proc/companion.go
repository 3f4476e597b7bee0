package proc

import "slices"

// The load and most checkers need transfers. This file gives them to a topology whose participants have no balance.

// HasBalance reports whether the participant has the branches pay and receive. Otherwise it has only extra branches or requests.
func (p *Participant) HasBalance() bool {
	return p.Pay != Branch{} || p.Receive != Branch{} || p.Payload != "" || len(p.Branches) == 0 && !p.InRequests
}

// Payers returns the Members that have a balance. The first member is always among them.
func (d *Deployment) Payers() []*Member {
	return slices.DeleteFunc(d.Members(), func(m *Member) bool { return !m.HasBalance() })
}

// withPayerFirst moves the first participant that has a balance to the front. If there is none, it adds the suite's own.
func withPayerFirst(all []Participant) []Participant {
	i := slices.IndexFunc(all, func(p Participant) bool { return p.HasBalance() })
	if i >= 0 {
		return slices.Concat(all[i:i+1], all[:i], all[i+1:])
	}
	if len(all) == 1 && all[0].Name == "" {
		all[0].Name = "participant"
	}
	return append([]Participant{companion()}, all...)
}

// IsCompanion reports whether the suite has added the participant. No topology file can set Files.
func (p *Participant) IsCompanion() bool { return len(p.Files) > 0 }

func companion() Participant {
	return Participant{
		Name: "suite-wallet", Ready: "/readyz", Account: "account", OpenPath: "/accounts", Balances: "/balances",
		Command: []string{"lockstep-participants", "sidecar", "--config={dir}/wallet.yaml", "--create-tables", "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"},
		Pay:     Branch{"/pay/try", "/pay/confirm", "/pay/cancel"},
		Receive: Branch{"/receive/try", "/receive/confirm", "/receive/cancel"},
		Payload: `{"account":"{account}","amount":{amount}}`, Open: `{"id":"{account}","row":{"free":{amount}}}`,
		Replicated: &AccountTable{Table: "wallets", ID: "id", Available: "free", Held: "held"},
		Files:      map[string]string{"wallet.yaml": WalletFile},
	}
}

// WalletFile configures the suite's own sidecars.
const WalletFile = `
table: wallets
id: id
account_field: account
columns: {free: {min: 0}, held: {min: 0}}
branches:
  pay: {try: {free: -payload.amount, held: payload.amount}, confirm: {held: -payload.amount}}
  receive: {confirm: {free: payload.amount}}
`
