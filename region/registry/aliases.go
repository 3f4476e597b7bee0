package registry

import (
	"net/url"
	"slices"
	"strings"
)

// PossibleEndpoints returns the endpoints at which an unregistered HTTP address may reach a replicated participant.
// They are its root, and its prefixes that have the path of such a participant's endpoint. It returns nil for any other address.
func (t *Table) PossibleEndpoints(address string) []string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" {
		return nil
	}
	root := (&url.URL{Scheme: u.Scheme, User: u.User, Host: u.Host}).String()
	endpoints := []string{root}
	for _, participant := range t.Replicated() {
		for _, endpoint := range participant.Endpoints {
			if e, err := url.Parse(strings.TrimSuffix(endpoint, "/")); err == nil && strings.HasPrefix(u.Path, e.Path+"/") && !slices.Contains(endpoints, root+e.Path) {
				endpoints = append(endpoints, root+e.Path)
			}
		}
	}
	return endpoints
}
