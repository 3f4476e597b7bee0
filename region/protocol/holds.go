package protocol

// This file has the messages with which a coordinator learns whether a transaction can be posted as a whole.

const (
	// ChangesHeader is in the answer to a coordinator's successful try. It has a JSON array of Changes.
	ChangesHeader = "Lockstep-Changes"
	// CauseHeader is in the answer to a refused call. It has the machine-readable cause.
	// That is not in the body, because the body becomes the abort's reason, which released clients parse.
	CauseHeader = "Lockstep-Cause"
	// CauseRejectedValue means that a team's table does not take a value, for example because its foreign key has no parent.
	// The error of a repair names it too, followed by a colon and the remedy.
	CauseRejectedValue = "rejected_value"
	// UnregisteredHeader is true on a call whose address belongs to no registered participant. Its effect is never replicated.
	UnregisteredHeader = "Lockstep-Unregistered"
	// BegunHeader accompanies every confirm and apply, and Lockstep-Repair. It has the Unix time in milliseconds at which the transaction began.
	BegunHeader = "Lockstep-Begun"
	// RerunHeader is true on a try or a confirm whose branch an earlier run or attempt may have posted.
	RerunHeader = "Lockstep-Rerun"
)

// Change is what a branch's try and confirm together add to a conserved quantity.
// A service reports each of its quantities for every branch, also if the amount is zero.
type Change struct {
	Name     string `json:"name"`
	Currency string `json:"currency,omitempty"`
	Amount   int64  `json:"amount"`
	// Exempt means that the branch may issue this positive amount, or destroy this negative one.
	Exempt bool `json:"exempt,omitempty"`
}

// CommitQuery asks a database, on the route Confirmable, about the branches of one transaction that will be confirmed there.
// Without branches, it asks only for Held and AnyPosted.
type CommitQuery struct {
	Gid      string          `json:"gid"`
	Branches []QueriedBranch `json:"branches"`
	// Repeat means that a failed region may have committed another request under the gid. The query then also goes to replicas.
	// It asks for Differing, and for the Changes of branches without a hold.
	Repeat bool `json:"repeat,omitempty"`
	// Describe asks for Entries.
	Describe bool `json:"describe,omitempty"`
}

// QueriedBranch is a branch as its transaction has stored it.
type QueriedBranch struct {
	ID string `json:"id"`
	// Path is the confirm's address without the endpoint.
	Path    string `json:"path"`
	Payload []byte `json:"payload"`
	// Slot is the one by which the coordinator routes the confirm.
	Slot int `json:"slot"`
}

// CommitAnswer answers a CommitQuery.
type CommitAnswer struct {
	// Branches has one element for each of the query's.
	Branches []HoldReport `json:"branches"`
	// Held names every branch of the transaction that has a hold in this database, as far as the participant can list them.
	Held []string `json:"held,omitempty"`
	// AnyPosted means that this database has posted a branch of the transaction.
	AnyPosted bool `json:"any_posted,omitempty"`
	// Posted names those branches, as far as the participant can list them.
	Posted []string `json:"posted,omitempty"`
	// Differing names the posted branches that the query lacks, or has with another effect.
	Differing []string `json:"differing,omitempty"`
	// Entries describes the branches in Held and Posted whose payloads the database stores. An older participant describes none.
	Entries []Entry `json:"entries,omitempty"`
}

// Entry is a held or posted branch as a database has stored it.
type Entry struct {
	ID string `json:"id"`
	// Name is the branch's path without the operation, such as "spend".
	Name    string `json:"name"`
	Payload []byte `json:"payload"`
	Effect  Effect `json:"effect"`
	// Changes is the value that ChangesHeader would have.
	Changes  string `json:"changes,omitempty"`
	IsPosted bool   `json:"posted,omitempty"`
	// ByClient marks a hold that a client's own try has made.
	ByClient bool `json:"by_client,omitempty"`
}

// HoldReport says whether a branch's confirm would succeed.
type HoldReport struct {
	Verdict Verdict `json:"verdict"`
	// Detail explains any verdict but HoldMatches.
	Detail string `json:"detail,omitempty"`
	// Changes is the value that ChangesHeader would have.
	Changes string `json:"changes,omitempty"`
	// Invalid accompanies HoldMissing if not even an apply could post the branch.
	Invalid bool `json:"invalid,omitempty"`
}

// Verdict is the state of a branch's hold.
type Verdict string

// The verdicts. A coordinator treats any other as HoldUnknown.
const (
	// HoldMatches means that this database is the account's home, and holds exactly this branch and payload.
	HoldMatches Verdict = "held"
	// HoldPosted means that this database has already posted the branch.
	HoldPosted Verdict = "posted"
	// HoldMissing means that the confirm would fail: the branch is not served, not held, or held differently.
	HoldMissing Verdict = "missing"
	// HoldUnknown means that this database cannot tell now, for example because the account is moving.
	HoldUnknown Verdict = "unknown"
)
