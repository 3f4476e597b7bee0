package history

// MarkKind selects a Mark's colour in a report.
type MarkKind string

// A mark is a step of a fault, a move of slots between regions, or a drift scan with findings.
const (
	MarkFault MarkKind = "fault"
	MarkMove  MarkKind = "move"
	MarkDrift MarkKind = "drift"
)

// Mark is an event on the clock of a run's operations.
type Mark struct {
	Kind MarkKind `json:"kind"`
	// Text is a short label. Details may follow it after a colon.
	Text  string `json:"text"`
	Start int64  `json:"start"`
	End   int64  `json:"end"`
}
