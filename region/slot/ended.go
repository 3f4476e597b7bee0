package slot

// EndedChains returns the last seal of each region that has owned the slot and no longer does. seals are the slot's, oldest first.
//
// Each was reached by the next owner, which can supply its events unless it has lost them. That is not so for the seal of
// a move that was rolled back, which is the last one only of the owner, or of a failed region that has no forced seal yet.
func (o Owner) EndedChains(seals []Seal) map[int]Seal {
	last := map[int]Seal{}
	for _, seal := range seals {
		last[seal.Epoch.Region()] = seal
	}
	delete(last, o.Epoch.Region())
	if last[o.Lost.Region()].Epoch < o.Lost {
		delete(last, o.Lost.Region())
	}
	return last
}
