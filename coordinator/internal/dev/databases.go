package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/bench/scratchdb"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file chooses the databases of lockstep dev's services.

type devDatabase struct {
	scratchdb.Database
	// IsCreated means that lockstep dev has created it. Any other is the team's, and is never dropped or emptied.
	IsCreated bool `json:"created,omitempty"`
}

// databaseRegion returns the region whose database a service uses in a region.
func (s service) databaseRegion(region string) string {
	if s.Placement == "shared" {
		return devRegions[0]
	}
	return region
}

func (s service) databaseKey(region string) string { return s.Name + "." + s.databaseRegion(region) }

func (d *dev) defaultFile(s service, region string) string {
	if s.Placement == "shared" {
		region = ""
	}
	return filepath.Join(d.Dir, region, s.Name+".db")
}

func (d *dev) database(s service, region string) (address, barrierSchema string) {
	db := d.state.Databases[s.databaseKey(region)]
	return cmp.Or(db.Address, "sqlite:"+d.defaultFile(s, region)), db.Barrier
}

// databaseFlags returns the addresses of --db by REGION or SERVICE.REGION. The server has the key "".
func (d *dev) databaseFlags() (map[string]string, error) {
	targets := slices.Clone(devRegions)
	for _, s := range d.services {
		targets = append(targets, s.databaseKey(devRegions[0]), s.databaseKey(devRegions[1]))
	}
	flags := map[string]string{}
	for _, value := range strings.FieldsFunc(d.DB, func(r rune) bool { return r == '\n' }) {
		target, address, found := strings.Cut(value, "=")
		if !found || strings.Contains(target, ":") {
			target, address = "", value
		}
		file, isFile := strings.CutPrefix(address, "sqlite:")
		switch {
		case len(d.services) == 0:
			return nil, errors.New("it applies to your services, so it requires --topology")
		case target != "" && !slices.Contains(targets, target):
			return nil, fmt.Errorf("%q is none of %s", target, strings.Join(targets, ", "))
		case flags[target] != "" || file == "":
			return nil, fmt.Errorf("give exactly one address for %s", cmp.Or(target, "the server"))
		case isFile && target == "":
			return nil, errors.New("a SQLite file belongs to one region; write east=sqlite:FILE")
		case isFile:
			absolute, err := filepath.Abs(file)
			if err != nil {
				return nil, err
			}
			address = "sqlite:" + absolute
		}
		flags[target] = address
	}
	return flags, nil
}

// chooseDatabases checks all of --db before it creates or remembers a database. A run without --db uses those of the last run.
func (d *dev) chooseDatabases(ctx context.Context) error {
	flags, err := d.databaseFlags()
	if err != nil {
		return err
	}
	chosen, regionOf := map[string]devDatabase{}, map[string]string{}
	maps.Copy(chosen, d.state.Databases)
	var missing []string
	for _, s := range d.services {
		for _, region := range slices.Compact([]string{devRegions[0], s.databaseRegion(devRegions[1])}) {
			key := s.databaseKey(region)
			own := cmp.Or(flags[key], flags[region])
			earlier, isChosen := chosen[key]
			_, fileErr := os.Stat(d.defaultFile(s, region))
			switch wanted := cmp.Or(own, flags[""]); {
			case own != "" && cmp.Or(regionOf[own], region) != region:
				return errors.New("east and west have the same address; give each region its own database")
			case wanted == "", own == "" && wanted == earlier.Server, own != "" && own == earlier.Address:
			case isChosen || fileErr == nil:
				return fmt.Errorf("%s has used another database for %s; leave --db out to continue with it, or name another --data-dir", d.Dir, key)
			case own == "":
				missing = append(missing, key)
			default:
				if chosen[key], err = existingDatabase(ctx, own); err != nil {
					return fmt.Errorf("%s: %w", key, err)
				}
			}
			regionOf[own] = region
		}
	}
	d.state.Databases = chosen
	return d.createDatabases(ctx, flags[""], missing)
}

func (d *dev) createDatabases(ctx context.Context, server string, keys []string) error {
	for _, key := range keys {
		_, region, _ := strings.Cut(key, ".")
		db, err := scratchdb.Create(ctx, server, "lockstep_dev_"+region)
		if err != nil {
			return err
		}
		d.say("Created the database %s for %s.", db.Name, key)
		d.state.Databases[key] = devDatabase{Database: db, IsCreated: true}
		if err := d.state.save(d.Dir); err != nil {
			return err
		}
	}
	return nil
}

func existingDatabase(ctx context.Context, address string) (devDatabase, error) {
	found := devDatabase{Database: scratchdb.Database{Address: address}}
	db, dialect, err := sqldb.Open(ctx, address)
	if err != nil {
		return found, err
	}
	if dialect.Dialect == barrier.MySQL { // Two regions on one server must not share the default schema.
		err = db.QueryRowContext(ctx, "SELECT concat(replace(DATABASE(), '-', '_'), '_barrier')").Scan(&found.Barrier)
	}
	return found, errors.Join(err, db.Close())
}
