package plans

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// versionPrefix starts a plan that names the versions of whatever made it.
const versionPrefix = `{"lockstep_version":`

// Version has the declared version of each part that has made a plan, such as "file" and "application".
type Version map[string]string

// Stamp returns a plan, which must be a JSON object with a member, with the version as its first member.
func (v Version) Stamp(plan json.RawMessage) (json.RawMessage, error) {
	if len(v) == 0 {
		return plan, nil
	}
	text, err := json.Marshal(v)
	return slices.Concat([]byte(versionPrefix), text, []byte(","), plan[1:]), err
}

// CutVersion reverses Stamp. The version is nil if the plan has none.
func CutVersion(plan json.RawMessage) (v Version, rest json.RawMessage) {
	after, isStamped := bytes.CutPrefix(plan, []byte(versionPrefix))
	if !isStamped {
		return nil, plan
	}
	decoder := json.NewDecoder(bytes.NewReader(after))
	if decoder.Decode(&v) != nil { // It is a member of the participant's own.
		return nil, plan
	}
	return v, slices.Concat([]byte("{"), bytes.TrimPrefix(after[decoder.InputOffset():], []byte(",")))
}

// VersionOf returns the version of a payload's plan, or nil.
func VersionOf(payload []byte) Version {
	if !bytes.HasPrefix(payload, []byte(prefix+versionPrefix)) {
		return nil
	}
	v, _ := CutVersion(payload[len(prefix):])
	return v
}

// Equal reports whether two plans do the same, whichever versions have made them.
func Equal(x, y json.RawMessage) bool {
	_, x = CutVersion(x)
	_, y = CutVersion(y)
	return bytes.Equal(x, y)
}

// Difference describes a part for which both declare a version, but not the same. It returns "" if there is none.
func (v Version) Difference(other Version) string {
	for _, part := range slices.Sorted(maps.Keys(v)) {
		if theirs, isDeclared := other[part]; isDeclared && theirs != v[part] {
			return fmt.Sprintf("%s versions %q and %q", part, v[part], theirs)
		}
	}
	return ""
}
