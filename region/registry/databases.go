package registry

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// A participant may spread its accounts over several databases by slot. It routes branch calls itself. For everything else,
// such as handover and drift, each database acts as a participant of its own, named NAME.NUMBER. Those are never stored.

// Databases returns p itself, or one participant for each of its databases.
func (p *Participant) Databases() []Participant {
	if p.Can == nil || p.Can.Databases < 2 {
		return []Participant{*p}
	}
	out := make([]Participant, p.Can.Databases)
	for i := range out {
		out[i] = p.database(i)
	}
	return out
}

// DatabaseOf returns the element of Databases that keeps the accounts of slot n. p may be nil.
func (p *Participant) DatabaseOf(n int) *Participant {
	if p == nil || p.Can == nil || p.Can.Databases < 2 {
		return p
	}
	database := p.database(slot.ShardOf(n, p.Can.Databases))
	return &database
}

func (p *Participant) database(i int) Participant {
	database, can := *p, *p.Can
	can.Databases = 0
	database.Name, database.Can, database.Former = fmt.Sprintf("%s.%d", p.Name, i), &can, nil
	database.Endpoints = make(map[string]string, len(p.Endpoints))
	for region, endpoint := range p.Endpoints {
		database.Endpoints[region] = baseOf(endpoint) + slot.DatabasePath(i, p.Can.Databases)
	}
	return database
}

// Databases returns the databases of all participants in a list.
func Databases(list []Participant) (out []Participant) {
	for i := range list {
		out = append(out, list[i].Databases()...)
	}
	return out
}

// Databases is All with one entry for each database.
func (t *Table) Databases() []Participant { return Databases(t.All()) }

// SplitDatabase is Split, but returns the database that keeps the branch's account.
func (t *Table) SplitDatabase(u, account string, payload []byte, txSlot int) (*Participant, string) {
	p, rest := t.Split(u)
	if p == nil || p.Can == nil || p.Can.Databases < 2 {
		return p, rest
	}
	return p.DatabaseOf(accountSlot(p, rest, account, payload, txSlot)), rest
}
