package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// accounts opens accounts with their homes in both regions, alike in both; half of east's are of slots below Moving.
func (d *Deployment) accounts(ctx context.Context) error {
	homes, err := d.pickAccounts("acct", func(id string, place int) error {
		d.currency[id] = Currencies[0]
		if d.cfg.Currencies && d.Participant.currencies() {
			d.currency[id] = Currencies[place%2]
		}
		return d.openEverywhere(ctx, id)
	})
	if err != nil {
		return err
	}
	d.Regions[0].Accounts, d.Regions[1].Accounts = homes[0], homes[1]
	if d.cfg.Reserve {
		return d.reserve(ctx)
	}
	return nil
}

// pickAccounts returns new ids by home region. It calls open with each id and its place among the moving, staying or western ones.
func (d *Deployment) pickAccounts(prefix string, open func(id string, place int) error) (homes [2][]string, _ error) {
	var moving, staying, west []string
	per := cmp.Or(d.cfg.Accounts, AccountsPer)
	for i := 0; len(moving) < per/2 || len(staying) < per/2 || len(west) < per; i++ {
		id := d.nextID(fmt.Sprint(prefix, i))
		into, most := &west, per
		switch n := slot.Of(id); {
		case n%2 == 0 && n < Moving:
			into, most = &moving, per/2
		case n%2 == 0:
			into, most = &staying, per/2
		}
		if len(*into) == most {
			continue
		}
		if err := open(id, len(*into)); err != nil {
			return homes, err
		}
		*into = append(*into, id)
	}
	return [2][]string{append(moving, staying...), west}, nil
}

// adopt replicates the rows that the participants' migrations have inserted.
func (d *Deployment) adopt(ctx context.Context) error {
	for _, m := range d.Members() {
		if m.Adopt == "" {
			continue
		}
		if _, err := local.Adopt(ctx, m.URLs[0]+m.Adopt, d.startLimit()); err != nil {
			return fmt.Errorf("%s: %w", cmp.Or(m.Name, "participant"), err)
		}
	}
	return nil
}

// Reserved are accounts that no load touches, so that a fault knows what they have: Deposit each, in the first currency. Spender and
// Payee have their home in the first region, Suspense in the second.
type Reserved struct{ Spender, Payee, Suspense string }

func (d *Deployment) reserve(ctx context.Context) (err error) {
	open := func(name string, region int) string {
		id := d.SpareID(name, region)
		d.currency[id] = Currencies[0]
		err = errors.Join(err, d.openEverywhere(ctx, id))
		return id
	}
	d.Reserved = &Reserved{Spender: open("spender", 0), Payee: open("payee", 0), Suspense: open("suspense", 1)}
	return err
}

func (d *Deployment) openEverywhere(ctx context.Context, id string) error {
	d.Opened[d.currency[id]] += Deposit
	for _, m := range d.others {
		if !m.OpensAccounts() {
			continue
		}
		if err := d.OpenAt(ctx, m, id, Deposit); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	for _, r := range d.Regions {
		if err := d.openAccount(ctx, r, id); err != nil || d.Participant.Shared() {
			return err
		}
	}
	return nil
}

// Body is the payload of a call for an account.
func (d *Deployment) Body(account string, amount int64) []byte {
	return d.Participant.fill(d.numbered(d.Participant.Payload, account), account, d.currency[account], amount)
}

// Alike are those of the accounts that are in one's currency: money passes between no others.
func (d *Deployment) Alike(one string, accounts []string) (out []string) {
	for _, a := range accounts {
		if d.currency[a] == d.currency[one] {
			out = append(out, a)
		}
	}
	return out
}

// OpenAccounts opens all accounts once more at a region whose wallets have none.
func (d *Deployment) OpenAccounts(ctx context.Context, r *Region) error {
	for id := range d.currency {
		if err := d.openAccount(ctx, r, id); err != nil {
			return err
		}
	}
	return nil
}

func (d *Deployment) openAccount(ctx context.Context, r *Region, id string) error {
	return d.postOpening(ctx, d.Participant, r.Name, r.Tap.URL(), id, Deposit)
}

// OpenAt opens an account at one participant, in every region.
func (d *Deployment) OpenAt(ctx context.Context, m *Member, id string, balance int64) error {
	for i, r := range d.Regions {
		if err := d.postOpening(ctx, m.Participant, r.Name, m.URLs[i], id, balance); err != nil || m.Shared() {
			return err
		}
	}
	return nil
}

func (d *Deployment) postOpening(ctx context.Context, p *Participant, region, base, id string, balance int64) error {
	post := func() (int, []byte, error) {
		return Send(ctx, http.MethodPost, base+p.OpenPath, nil, d.PayloadOf(p, p.Open, id, balance, 0))
	}
	status, answer, err := post()
	// Under --survive region, 503 means that another region lacks the account so far, and asks for a repeat.
	for end := time.Now().Add(d.startLimit()); d.cfg.Survive && status == http.StatusServiceUnavailable && time.Now().Before(end); {
		time.Sleep(200 * time.Millisecond)
		status, answer, err = post()
	}
	if err == nil && status/100 != 2 {
		err = fmt.Errorf("open %s in %s: POST %s answered %d %.400s; check the keys open, account_id and scale", id, region, p.OpenPath, status, answer)
	}
	return err
}
