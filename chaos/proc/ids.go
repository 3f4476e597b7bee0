package proc

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/google/uuid"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file names the suite's accounts.

// defaultFirstNumber is above the ids of a migration's rows, and fits a smallint.
const defaultFirstNumber = 10_001

// idTemplate returns account_id and first_number, which all participants of a topology share.
func (p *Participant) idTemplate() (template string, first int) {
	for _, one := range p.all() {
		template, first = cmp.Or(template, one.AccountID), cmp.Or(first, one.FirstNumber)
	}
	return template, cmp.Or(first, defaultFirstNumber)
}

func (p *Participant) validIDs() error {
	template, first := p.idTemplate()
	for _, one := range p.all() {
		if cmp.Or(one.AccountID, template) != template || cmp.Or(one.FirstNumber, first) != first {
			return errors.New("participant.account_id, first_number: all participants get the same ids; give these keys once, or use a file for each kind of id")
		}
	}
	if id := fillID(template, first); template != "" && (id == template || strings.ContainsAny(id, `{}:"\`)) {
		return fmt.Errorf("participant.account_id: %q must contain {n}, {uuid} or {uuid_hex}, and no other braces, colons, quotes or backslashes", template)
	}
	if first < 0 {
		return fmt.Errorf("participant.first_number: %d is negative", first)
	}
	return nil
}

func fillID(template string, number int) string {
	n := strconv.Itoa(number)
	id := uuid.NewSHA1(uuid.NameSpaceOID, []byte(n)).String()
	return strings.NewReplacer("{n}", n, "{uuid}", id, "{uuid_hex}", strings.ReplaceAll(id, "-", "")).Replace(template)
}

// accountNumbers has the {n} of each id.
type accountNumbers struct {
	mu   sync.Mutex
	byID map[string]int
}

func (a *accountNumbers) of(id string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byID[id]
}

// nextID returns the next id of the topology's template, or name if there is no template.
func (d *Deployment) nextID(name string) string {
	d.numbers.mu.Lock()
	defer d.numbers.mu.Unlock()
	template, first := d.Participant.idTemplate()
	number := first + len(d.numbers.byID)
	id := fillID(cmp.Or(template, name), number)
	d.numbers.byID[id] = cmp.Or(d.numbers.byID[id], number)
	return id
}

// SpareID returns an id that the load does not use, with its home in a region. It begins with name, unless the topology has account_id.
func (d *Deployment) SpareID(name string, region int) string {
	id := d.nextID(name)
	for i := 0; slot.Of(id)%2 != region; i++ {
		id = d.nextID(fmt.Sprint(name, i))
	}
	return id
}

// IsAdopted reports whether an account of the first participant is from its migration, and not from the suite.
func (d *Deployment) IsAdopted(id string) bool {
	return d.Participant.Adopt != "" && d.currency[id] == ""
}
