package main

import (
	"fmt"
	"regexp"
)

// copyFlags apply only to a database that lockstep backup restore has loaded for a copy.
type copyFlags struct {
	MayCall []string `name:"copy-may-call" help:"What a restored copy may call, because its original does not: channel=NAME, topic=NAME, host=HOST[:PORT] as in the URL, or * for everything." placeholder:"KIND=NAME"`
}

var destinationPattern = regexp.MustCompile(`^(\*|(channel|topic|host)=[^/\s]+)$`)

func (c copyFlags) validate() error {
	for _, destination := range c.MayCall {
		if !destinationPattern.MatchString(destination) {
			return fmt.Errorf("--copy-may-call: %q is not channel=NAME, topic=NAME, host=HOST[:PORT] or *", destination)
		}
	}
	return nil
}
