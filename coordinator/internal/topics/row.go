// Package topics keeps DTM's topics in the arbiter under --survive region, so that a subscription applies in every region.
//
// Each region imports its own topics once. A topic becomes shared if the regions' lists are equal. Otherwise it stays
// regional until an operator chooses a list, because merged lists could deliver a message twice.
package topics

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// This file has a topic's stored form and the decisions about it. It does no I/O.

// purpose is part of the stored format.
const purpose = "topic"

// list is a topic's subscribers. The zero value means that the topic does not exist.
type list struct {
	// Value is DTM's JSON. It is encrypted, because URLs can contain credentials. The other fields need no key.
	Value       []byte `json:"value,omitempty"`
	Subscribers int    `json:"subscribers,omitempty"`
	Changes     int64  `json:"changes,omitempty"`
	CreatedAt   int64  `json:"created_at,omitempty"`
	UpdatedAt   int64  `json:"updated_at,omitempty"`
}

func (l list) exists() bool { return len(l.Value) > 0 }

func newList(p engine.KVPair) (list, error) {
	urls, err := parseURLs([]byte(p.Value))
	if err != nil {
		return list{}, err
	}
	value, err := record.Encrypt(purpose, []byte(p.Value))
	return list{Value: value, Subscribers: len(urls), Changes: p.Version, CreatedAt: p.CreatedAt, UpdatedAt: p.UpdatedAt}, err
}

// urls returns the subscribers' URLs in sorted order.
func (l list) urls() ([]string, error) {
	if !l.exists() {
		return nil, nil
	}
	value, err := record.Decrypt(purpose, l.Value)
	if err != nil {
		return nil, err
	}
	return parseURLs(value)
}

func parseURLs(value []byte) ([]string, error) {
	var subscribers []struct{ URL string }
	if err := json.Unmarshal(value, &subscribers); err != nil {
		return nil, fmt.Errorf("decode the subscribers: %w", err)
	}
	var urls []string
	for _, s := range subscribers {
		urls = append(urls, s.URL)
	}
	slices.Sort(urls)
	return urls, nil
}

// row is a topic in the arbiter.
type row struct {
	Version int  `json:"version"`
	Shared  list `json:"shared,omitzero"`
	// Regional overrides Shared for some regions.
	Regional map[string]list `json:"regional,omitempty"`
	// Chosen means that an operator has chosen a list for all regions, including those that import later.
	Chosen bool `json:"chosen,omitempty"`

	name string
	rev  int64
}

func (r *row) isRegional() bool { return len(r.Regional) > 0 }

// isEmpty reports whether the row can be deleted.
func (r *row) isEmpty() bool { return !r.Shared.exists() && !r.isRegional() && !r.Chosen }

// effective returns the list that a region uses.
func (r *row) effective(region string) list {
	if l, overrides := r.Regional[region]; overrides {
		return l
	}
	return r.Shared
}

// change applies a region's subscription or deletion. It affects the other regions only if the topic is shared.
func (r *row) change(region string, l list) {
	if r.isRegional() {
		r.Regional[region] = l
	} else {
		r.Shared = l
	}
}

// adopt adds the list that a region had in its own store, and reports whether that has changed the row.
func (r *row) adopt(region string, l list) bool {
	if _, isAdopted := r.Regional[region]; isAdopted || r.Chosen {
		return false
	}
	if r.Regional == nil {
		r.Regional = map[string]list{}
	}
	r.Regional[region] = l
	return true
}

// choose gives one region's list to all.
func (r *row) choose(region string) {
	r.Shared, r.Regional, r.Chosen = r.effective(region), nil, true
}

// regions returns the members, and the removed regions that still have a list. Only an operator may discard that.
func (r *row) regions(members []string) []string {
	all := slices.AppendSeq(slices.Clone(members), maps.Keys(r.Regional))
	slices.Sort(all)
	return slices.Compact(all)
}

// collapse makes a regional topic shared if all regions have the same URLs, and reports whether it has done so.
// Every member must have imported its topics.
func (r *row) collapse(members []string) (bool, error) {
	if !r.isRegional() {
		return false, nil
	}
	var shared list
	var first []string
	for i, region := range r.regions(members) {
		l := r.effective(region)
		urls, err := l.urls()
		if err != nil {
			return false, fmt.Errorf("topic %q in %s: %w", r.name, region, err)
		}
		if i == 0 {
			first = urls
		} else if !slices.Equal(first, urls) {
			return false, nil
		}
		if !shared.exists() {
			shared = l
		}
	}
	r.Shared, r.Regional = shared, nil
	return true, nil
}

// imports names the regions whose topics are in the arbiter.
type imports struct {
	Version int      `json:"version"`
	Regions []string `json:"regions"`

	rev int64
}

func (s imports) has(region string) bool { return slices.Contains(s.Regions, region) }

// missing returns the members that have not imported their topics.
func (s imports) missing(members []string) []string {
	return slices.DeleteFunc(slices.Clone(members), s.has)
}

// waiting names the topics of a region that cannot import yet. Only status reads it.
type waiting struct {
	Version int      `json:"version"`
	Topics  []string `json:"topics"`
	Why     string   `json:"why"`
}
