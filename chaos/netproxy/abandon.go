package netproxy

// Abandon silences the present connections and keeps them open until Heal, as when their clients' host loses power. New ones work.
func (k *Link) Abandon() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p := range k.pairs {
		if p.abandoned = true; !p.doomed.Swap(true) {
			k.ended.Add(1)
		}
	}
}
