package netproxy

// Redirect sends new connections to another address, as a database's proxy does after a failover.
func (k *Link) Redirect(to string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.route.To = to
}

func (k *Link) target() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.route.To
}
