package replicated

// Setting is a part of a state that is assigned instead of added to, such as a limit, a status or an owner.
//
// Put one in the state and one in the payload. Have Check refuse a payload whose Version is not above the state's, and have Confirm
// call Set. The result does not depend on the order in which a region receives the changes.
type Setting[T any] struct {
	Value   T     `json:"value"`
	Version int64 `json:"version"`
}

// Set keeps the higher version. Of two values with the same version, it keeps the one whose JSON sorts last.
// It panics if a value cannot be encoded, which is impossible for one that was decoded from a payload or a state.
func (s *Setting[T]) Set(to Setting[T]) {
	if to.Version > s.Version || to.Version == s.Version && mustEncode(to.Value) > mustEncode(s.Value) {
		*s = to
	}
}

func mustEncode(v any) string {
	text, err := encode(v)
	if err != nil {
		panic("replicated: encode a setting: " + err.Error())
	}
	return text
}
