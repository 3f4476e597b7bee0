package proc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// Database is a participant's database and the schema of its barrier. An empty address means a new SQLite file.
type Database struct{ Address, Barrier string }

// Member is a running participant. Its arrays are indexed like Deployment.Regions.
type Member struct {
	*Participant
	// Registered is its name in Lockstep. Prefix begins the ids of its branches, and is empty for the first participant.
	Registered, Prefix string
	// URLs reach it through each region's tap.
	URLs      [2]string
	Databases [2]Database
}

// Members returns the running participants, beginning with Deployment.Participant.
func (d *Deployment) Members() []*Member {
	first := &Member{Participant: d.Participant, Registered: Wallet}
	for i, r := range d.Regions {
		if r != nil && r.Tap != nil {
			first.URLs[i] = r.Tap.URL()
			first.Databases[i] = Database{r.DB, r.Barrier}
		}
	}
	return append([]*Member{first}, d.others...)
}

// Payload fills in a template of the first participant.
func (d *Deployment) Payload(template, account string, amount, sequence int64) []byte {
	return d.PayloadOf(d.Participant, template, account, amount, sequence)
}

// PayloadOf fills in a template of any participant.
func (d *Deployment) PayloadOf(p *Participant, template, account string, amount, sequence int64) []byte {
	template = strings.ReplaceAll(template, "{sequence}", strconv.FormatInt(sequence, 10))
	return p.fill(d.numbered(template, account), account, cmp.Or(d.currency[account], Currencies[0]), amount)
}

func (d *Deployment) numbered(template, account string) string {
	return strings.ReplaceAll(template, "{n}", strconv.Itoa(d.numbers.of(account)))
}

// startOthers starts and registers the further participants that Config.Others has databases for.
func (d *Deployment) startOthers(ctx context.Context) error {
	for n, databases := range d.cfg.Others {
		p := &d.Participant.Others[n]
		m := &Member{Participant: p, Registered: "other-" + p.Name, Prefix: p.Name + "_", Databases: databases}
		for i, r := range d.Regions {
			if err := d.startMember(ctx, m, i); err != nil {
				return fmt.Errorf("start %s in %s: %w", p.Name, r.Name, err)
			}
		}
		if err := d.launcher.Register(ctx, p.registration(m.Registered, "east="+m.URLs[0], "west="+m.URLs[1])); err != nil {
			return err
		}
		d.others = append(d.others, m)
	}
	return nil
}

func (d *Deployment) startMember(ctx context.Context, m *Member, region int) error {
	r, db := d.Regions[region], &m.Databases[region]
	name := m.Registered + "-" + r.Name
	dir := filepath.Join(d.cfg.Dir, name)
	if m.Shared() {
		*db = m.Databases[0]
	}
	db.Address = cmp.Or(db.Address, "sqlite:"+dir+".db")
	addrs, err := local.FreeAddrs(1)
	if err != nil {
		return err
	}
	service, err := d.foreignService(m.Participant, name, local.Placeholders{
		Listen: addrs[0], Coordinator: r.GRPC[0], DB: db.Address, BarrierSchema: db.Barrier, Dir: dir, Region: r.Name, Participant: m.Registered,
	})
	if err != nil {
		return err
	}
	launched := d.launcher.Regions[region]
	launched.Services = append(launched.Services, service)
	r.Others = append(r.Others, service.Node)
	if err := d.launcher.StartService(ctx, service); err != nil {
		return err
	}
	m.URLs[region], err = r.Tap.Add(m.Name, "http://"+addrs[0])
	return err
}

// Replication reports whether Lockstep keeps replicas of the accounts, and whether Databases have the replicated SDK's records.
func (m *Member) Replication(ctx context.Context) (replicas, records bool, err error) {
	if m.Replicated != nil {
		return true, true, nil
	}
	if m.Shared() || m.Placement == "pinned" {
		return false, false, nil
	}
	status, body, err := Send(ctx, http.MethodGet, m.URLs[0]+"/lockstep/probe", nil, nil)
	if err != nil {
		return false, false, err
	}
	if status >= http.StatusInternalServerError {
		return false, false, fmt.Errorf("/lockstep/probe answered %d %.200s", status, body)
	}
	var probe struct{ Apply, History bool }
	served := status == http.StatusOK && json.Unmarshal(body, &probe) == nil // The probe is optional.
	return m.Placement == "replicated" || served && probe.Apply, served && probe.History && m.uses("{db}"), nil
}
