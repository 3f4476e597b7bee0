package storecheck

// Roster lists the processes that may have acknowledged a commit of which only a silent region knows.
// A process is named by its challenges.
type Roster struct {
	// Processes has those that are not forgotten, each with a note that changes while it answers checks. Own names the answering one.
	Processes map[string]string `json:"processes,omitempty"`
	Own       string            `json:"own,omitempty"`
	// Restarted means that the server has the identity, timeline and address of the admitted one.
	Restarted bool `json:"restarted,omitempty"`
	// Vouched means that every one of Processes has also found all of its commits on it.
	Vouched bool `json:"vouched,omitempty"`
}

// ProcessPrefix and a challenge are the token that enrols a process, of any SDK. It precedes the token of the process's entry.
const ProcessPrefix = "process-"

// The actions for a participant that reports a Roster.
const (
	// DoVouch is DoCheck. On a restarted server, the process also leaves the previous one permanently, and vouches if it can.
	DoVouch = "vouch"
	// DoRetire stops the process in Request.Token until it has entered again under another name.
	DoRetire = "retire"
	// DoForget removes a retired process, once every witness has reported what it has acknowledged.
	DoForget = "forget"
)
