package slot

// AtRisk returns the served slots whose accounts are under an at-risk policy, by the index of the region that failed.
// A slot keeps its policy until every slot of that region has recovered.
func (m *Map) AtRisk() map[int][]int {
	unrecovered := m.Unrecovered()
	out := map[int][]int{}
	for n, o := range m {
		if o.Status != Active || !o.Forced() || o.Seal == nil || o.Risk.Policy == "" {
			continue
		}
		for _, loss := range o.Failovers() {
			if failed := loss.Epoch.Region(); unrecovered[failed] && !loss.Risk.Complete {
				out[failed] = append(out[failed], n)
			}
		}
	}
	return out
}
