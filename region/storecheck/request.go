package storecheck

// Path takes a Request as a POST, and answers with a Report. A participant whose database user may not use the table answers 501.
const Path = "/lockstep/store"

// The actions. All are safe to repeat.
const (
	// DoCheck judges the database by the request's claim. The process also judges requests without a claim by that id from then on.
	DoCheck = "check"
	// DoBind stores Identity, unless the database has one.
	DoBind = "bind"
	// DoLeaveToken stores Token, and DoFindToken looks for it. Together they tell whether two endpoints use one database.
	DoLeaveToken = "leave-token"
	DoFindToken  = "find-token"
	// DoAdmit lets the database take calls on Server only. It does nothing if the request reaches another server.
	DoAdmit = "admit"
	// DoBegin stores Identity with the mark Recovering, unless the database has that id at that generation or a later one.
	DoBegin = "begin"
	// DoHomes sets the fences of a database that is recovering.
	DoHomes = "homes"
	// DoFinish removes the mark Recovering, if the database has the id and generation of Identity.
	DoFinish = "finish"
)

// AnyServer as the Server of DoAdmit admits every server, until the next DoAdmit.
const AnyServer = "any"

// CopyTokenPrefix begins the token that a restore leaves in the databases of a copy.
const CopyTokenPrefix = "restore-copy-"

// Request is an action with its arguments.
type Request struct {
	Do       string   `json:"do"`
	Identity Identity `json:"identity,omitzero"`
	Token    string   `json:"token,omitempty"`
	Server   string   `json:"server,omitempty"`
	Homes    []Home   `json:"homes,omitempty"`
}

// Home is the state that a slot's fence must have.
type Home struct {
	Slot  int   `json:"slot"`
	Epoch int64 `json:"epoch"`
	Here  bool  `json:"here"`
	// Risk is the at-risk policy, block or allow, or empty for none.
	Risk string `json:"risk,omitempty"`
}

// Report is the state of a database after a request.
type Report struct {
	Identity Identity `json:"identity"`
	// Problem is nil if the database may be used.
	Problem *Problem `json:"problem,omitempty"`
	// Server identifies the database server that was read. NewServer means that it is not known to be the admitted one.
	Server    string `json:"server,omitempty"`
	NewServer bool   `json:"new_server,omitempty"`
	// Found answers DoFindToken.
	Found bool `json:"found,omitempty"`
	// Roster answers DoCheck, if the database has one.
	Roster *Roster `json:"roster,omitempty"`
}

// Offer is the answer to GET /lockstep/probe of a participant that serves Path, but lacks the routes for failovers and drift scans.
type Offer struct {
	Store bool `json:"store"`
}
