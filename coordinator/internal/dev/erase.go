package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file has everything that lockstep dev deletes.

// cleanUp deletes the data, unless it is to be kept. A team's database works only with the regions that have used it, so those are kept too.
func (d *dev) cleanUp(ctx context.Context, keep bool) error {
	var created []string
	for _, db := range d.state.Databases {
		if db.IsCreated {
			created = append(created, db.Name)
		}
	}
	if keep || len(created) < len(d.state.Databases) {
		d.say("The data and the logs are kept in %s.", d.Dir)
		if slices.Sort(created); len(created) > 0 {
			d.say("If you delete that directory, also drop the databases %s.", strings.Join(created, ", "))
		}
		return nil
	}
	for _, db := range d.state.Databases {
		if err := db.Drop(ctx); err != nil {
			return err
		}
	}
	return os.RemoveAll(d.Dir)
}

// erasableDatabases returns a region's databases on the server. It fails if the region uses one of the team's.
func (d *dev) erasableDatabases(region string) (all []devDatabase, _ error) {
	for _, s := range d.services {
		switch db, isChosen := d.state.Databases[s.databaseKey(region)]; {
		case !isChosen || s.Placement == "shared":
		case !db.IsCreated:
			return nil, fmt.Errorf("--erase-disks: lockstep dev did not create the database of %s, and will not erase it; nothing was changed", s.databaseKey(region))
		default:
			all = append(all, db)
		}
	}
	return all, nil
}

// erase deletes a stopped region's data, and keeps its logs.
func (d *dev) erase(ctx context.Context, region string, databases []devDatabase) (err error) {
	stores := []string{"broker", filepath.Join("coordinator", "data")}
	for _, s := range d.services {
		stores = append(stores, "service-"+s.Name, s.Name+".db", s.Name+".db-wal", s.Name+".db-shm")
	}
	for _, store := range stores {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.Dir, region, store)))
	}
	for _, db := range databases {
		err = errors.Join(err, db.Empty(ctx))
	}
	return err
}
