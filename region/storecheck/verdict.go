package storecheck

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Cause says why a database must not be used. The values are stored, and are part of the HTTP API.
type Cause string

// The causes. The empty Cause is a database that may be used.
const (
	// Empty means that the database has no identity, although one is expected.
	Empty Cause = "empty"
	// Foreign means that it has another identity.
	Foreign Cause = "foreign"
	// Behind means that it lacks an acknowledged commit: it was restored, or it is one of two copies.
	Behind Cause = "behind"
	// Recovering means that its recovery has begun and is not complete.
	Recovering Cause = "recovering"
	// Unconfirmed means that no coordinator has consulted the witnesses since the process connected to this server.
	Unconfirmed Cause = "unconfirmed"
	// NewServer is a coordinator's verdict: the database's server may have a copy, and a witness that must learn of it does not answer.
	NewServer Cause = "new-server"
	// Several is a coordinator's verdict too: the participant's address leads to more than one database.
	Several Cause = "several"
)

// Identity is what a database records about itself.
type Identity struct {
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
	// Deployment and Region are empty unless the participant is replicated. Any other database may serve several regions.
	Deployment string `json:"deployment,omitempty"`
	Region     string `json:"region,omitempty"`
	// Server is a hash of the name of the one server on which the database may take calls; see DoAdmit.
	Server string `json:"server,omitempty"`
	// Mark is Behind or Recovering until a recovery has completed. Detail explains Behind.
	Mark   Cause  `json:"mark,omitempty"`
	Detail string `json:"detail,omitempty"`
	// IntactMillis is the Unix time of the last commit that a marked database is known to have, or 0.
	// An unmarked database has it only if lockstep backup restore --seed has written it.
	IntactMillis int64 `json:"intact_ms,omitempty"`
}

// Seeded reports whether lockstep backup restore --seed has written the identity, and no recovery has begun since.
func (i Identity) Seeded() bool { return i.Mark == "" && i.IntactMillis > 0 }

// Problem is a verdict against a database.
type Problem struct {
	Cause  Cause  `json:"cause"`
	Detail string `json:"detail"`
}

func (p *Problem) Error() string { return p.Detail }

// UnlessUnconfirmed drops the error of a database that only waits for a coordinator's first check.
// It is for reports and probes, which must also work without a coordinator.
func UnlessUnconfirmed(err error) error {
	if problem, ok := errors.AsType[*Problem](err); ok && problem.Cause == Unconfirmed {
		return nil
	}
	return err
}

// Judge compares a database with what it has acknowledged. lanes has its stored counts of want's lanes. The result is nil if it is current.
func Judge(found Identity, lanes map[string]int64, want Position) *Problem {
	switch {
	case found.ID == "" && want.ID == "":
		return nil
	case found.ID == "":
		return &Problem{Empty, "its database is empty or predates its registration, but it has acknowledged transactions before"}
	case found.ID != want.ID:
		return foreignTo(found)
	case found.Mark == Behind:
		return &Problem{Behind, found.Detail}
	case found.Generation < want.Generation:
		return &Problem{Behind, "its database is a copy from before its last recovery"}
	}
	for _, lane := range slices.Sorted(maps.Keys(want.Lanes)) {
		if found.Generation == want.Generation && lanes[lane] < want.Lanes[lane] {
			return &Problem{Behind, "its database lacks commits that it has acknowledged; it was restored, promoted from an asynchronous standby, or copied"}
		}
	}
	if found.Mark != "" { // A mark of a later release stops the database too.
		return &Problem{found.Mark, "its database is being recovered"}
	}
	return nil
}

// foreignTo is the verdict against a database that belongs elsewhere.
func foreignTo(found Identity) *Problem {
	if found.Region == "" {
		return &Problem{Foreign, fmt.Sprintf("its database is not the registered one; it has the id %s", found.ID)}
	}
	return &Problem{Foreign, fmt.Sprintf("its database is not the registered one; it belongs to region %s of deployment %s, and has the id %s", found.Region, cmp.Or(found.Deployment, "(unnamed)"), found.ID)}
}

// IntactUnknown is the IntactMillis that precedes every transaction. 0 would mean that the database has never had any.
const IntactUnknown = 1
