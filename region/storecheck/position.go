// Package storecheck is the protocol with which a participant's database proves that it is the right one, and current.
//
// Package participants/barrier serves it, and coordinators are the witnesses. It is importable because both share it;
// a participant's author does not need it. It does no I/O. docs/adr/0016-participant-databases.md has the design.
package storecheck

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Position names some commits of one database.
//
// Each commit raises the count of one lane. A lane belongs to one process, which raises it only from the count that it committed
// last. A lane's count therefore identifies its commits, also if the database was copied.
//
// A Position is a value: its methods never change Lanes.
type Position struct {
	// ID is random, and is the same in every backup of the database.
	ID string `json:"id"`
	// Generation rises with each recovery. A recovered database replaces all positions of earlier generations.
	Generation int64            `json:"generation"`
	Lanes      map[string]int64 `json:"lanes,omitempty"`
}

// Replace returns the position that has the commits of p and next, without the lanes of checked. They must have the same ID, unless p is zero.
// next must imply checked: it is a commit on a database that was found to have checked, or it includes checked.
// Every database that has next then has checked too, so positions stay short.
func (p Position) Replace(checked, next Position) Position {
	switch {
	case next.Generation > p.Generation || p.ID == "":
		return next
	case next.Generation < p.Generation:
		return p
	}
	lanes := make(map[string]int64, len(next.Lanes)+1)
	for lane, count := range p.Lanes {
		if implied := checked.Generation == p.Generation && count <= checked.Lanes[lane]; !implied {
			lanes[lane] = count
		}
	}
	for lane, count := range next.Lanes {
		lanes[lane] = max(lanes[lane], count)
	}
	p.Lanes = lanes
	return p
}

// Equal reports whether both name the same commits in the same way.
func (p Position) Equal(other Position) bool {
	return p.ID == other.ID && p.Generation == other.Generation && maps.Equal(p.Lanes, other.Lanes)
}

// Header carries a Claim. A request has one value for each database that it addresses, and a response one for each that it reached.
const Header = "Lockstep-Store"

// maxClaimBytes bounds what a participant remembers for one request.
const maxClaimBytes = 16 << 10

// Claim is what a coordinator or a participant's process knows that a database has acknowledged.
type Claim struct {
	Position
	// Database is the number of the database at a participant that has several.
	Database int
	// Challenges in a response ask the coordinator to consult every witness. In a request, they say that it has done so since.
	Challenges []string
	// Recovery marks the requests with which a coordinator recovers the database.
	Recovery bool
}

// String returns the header's value: the id, the generation, and then words such as LANE=COUNT, #DATABASE, ?CHALLENGE and !recovery.
func (c Claim) String() string {
	words := []string{c.ID, strconv.FormatInt(c.Generation, 10)}
	for _, lane := range slices.Sorted(maps.Keys(c.Lanes)) {
		words = append(words, lane+"="+strconv.FormatInt(c.Lanes[lane], 10))
	}
	if c.Database != 0 {
		words = append(words, "#"+strconv.Itoa(c.Database))
	}
	for _, challenge := range c.Challenges {
		words = append(words, "?"+challenge)
	}
	if c.Recovery {
		words = append(words, "!recovery")
	}
	return strings.Join(words, " ")
}

// ParseClaim reverses Claim.String. It ignores words of a kind that it does not know.
func ParseClaim(text string) (c Claim, err error) {
	if len(text) > maxClaimBytes {
		return c, fmt.Errorf("%s has %d bytes; the limit is %d", Header, len(text), maxClaimBytes)
	}
	words := strings.Fields(text)
	if len(words) < 2 {
		return c, fmt.Errorf("%s %.80q must start with an id and a generation", Header, text)
	}
	c.ID, c.Lanes = words[0], map[string]int64{}
	c.Generation, err = strconv.ParseInt(words[1], 10, 64)
	for _, word := range words[2:] {
		lane, count, isLane := strings.Cut(word, "=")
		switch {
		case err != nil:
		case word[0] == '#':
			c.Database, err = strconv.Atoi(word[1:])
		case word[0] == '?':
			c.Challenges = append(c.Challenges, word[1:])
		case word == "!recovery":
			c.Recovery = true
		case isLane:
			c.Lanes[lane], err = strconv.ParseInt(count, 10, 64)
		}
	}
	if err != nil {
		return Claim{}, fmt.Errorf("%s %.80q: %w", Header, text, err)
	}
	return c, nil
}
