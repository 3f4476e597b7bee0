package invoke

// cancelByName repeats a cancel that its participant could not read, because the branch's name or payload is wrong.
// The transaction is aborted, so whatever is held under the branch's id must be released. The barrier lets either call do that once.
func (v *Invoker) cancelByName(j job) {
	again := *j.call
	again.URL, again.ByName, again.Payload = j.call.ByName, "", []byte("{}")
	v.Start(&again, j.done)
}
