package history

// Request is what an operation sent for a request of a topology file.
type Request struct {
	Name     string   `json:"name"`
	Branches []Branch `json:"branches"`
	// Follows and Uses are the gids of the commits whose values it has, through after and from.
	Follows string   `json:"follows,omitempty"`
	Uses    []string `json:"uses,omitempty"`
	// Rehearsal means that it ran alone, before the load.
	Rehearsal bool `json:"rehearsal,omitempty"`
}

// Branch is a branch as the client sent it. The coordinator may store further branches.
type Branch struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Participant string `json:"participant"`
	Account     string `json:"account,omitempty"`
	Payload     string `json:"payload"`
	// IDs are the accounts and generated ids in its payload.
	IDs []string `json:"ids,omitempty"`
}
