package workload

import (
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// extraEvery is how many of a lane's operations pass between two that may have an extra branch.
const extraEvery = 3

// leg is one branch of a transaction at a running participant.
type leg struct {
	member        *proc.Member
	name, account string
	paths         proc.Branch
	payload       []byte
}

func (l leg) id() string { return l.member.Prefix + l.name }

func (l leg) branch() client.Branch {
	at := "lockstep://" + l.member.Registered
	return client.Branch{ID: l.id(), Account: l.account, Try: at + l.paths.Try, Confirm: at + l.paths.Confirm, Cancel: at + l.paths.Cancel, Payload: l.payload}
}

// moneyLeg returns the branch pay or receive.
func moneyLeg(d *proc.Deployment, m *proc.Member, name, account string, amount int64) leg {
	return leg{m, name, account, m.Of(name), d.PayloadOf(m.Participant, m.Payload, account, amount, 0)}
}

func extraLegs(d *proc.Deployment, m *proc.Member, account string, amount, sequence int64) (legs []leg) {
	for _, b := range m.Branches {
		legs = append(legs, leg{m, b.Name, account, b.Branch, d.PayloadOf(m.Participant, b.Payload, account, amount, sequence)})
	}
	return legs
}

// Branches are pay and receive at each participant; amount is in minor units.
func Branches(d *proc.Deployment, from, to string, amount int64) (branches []client.Branch) {
	for _, m := range d.Payers() {
		branches = append(branches, moneyLeg(d, m, "pay", from, amount).branch(), moneyLeg(d, m, "receive", to, amount).branch())
	}
	return branches
}

// branches returns an operation's payment, and the extra branch that its sequence number selects.
func (l *Load) branches(p *Operation) []client.Branch {
	if p.Request != nil {
		return l.o.Requests.branches(p)
	}
	branches := Branches(l.d, p.From, p.To, p.Amount)
	var extras []leg
	for _, m := range l.d.Members() {
		extras = append(extras, extraLegs(l.d, m, p.From, p.Amount, p.Sequence)...)
	}
	if p.Sequence == 0 || len(extras) == 0 {
		return branches
	}
	return append(branches, extras[uint64(p.Sequence)%uint64(len(extras))].branch())
}
