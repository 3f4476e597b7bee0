package messages

import "github.com/lockstep-tx/lockstep/region/protocol"

// Place is a participant of a region.
type Place struct{ Region, Participant string }

func (at Place) Key() string { return at.Region + "/" + at.Participant }

// BranchKey names a branch, as a participant takes it.
type BranchKey struct {
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
}

// Effects are what a payload's confirm does, as its participant says.
type Effects struct {
	Known bool              `json:"known"`
	Legs  []protocol.Effect `json:"legs"`
	Error string            `json:"error"`
}

// IDPage mirrors the type in participants/replicated.
type IDPage struct {
	IDs   []string
	Next  string
	Total int
}

const (
	// CheckPath offers to read pages. Ledgers and older releases ignore the offer, and answer for all accounts.
	CheckPath = protocol.Check + "?paged=true"
	// AccountsPerPage is the most that a participant summarizes in one answer.
	AccountsPerPage = 1000
)

// InspectAtOnce bounds one question to a participant.
const InspectAtOnce = 500
